"""What a refusal and its entry in ACL LOG say about the command."""

from securitytest import Client


def connect(node, *login):
    return Client(node.host, node.port, login=login)


def test_a_refusal_names_the_subcommand_of_cluster(kv):
    node = kv.node()
    with connect(node) as admin:
        admin.value("ACL", "SETUSER", "app", "on", ">tiger", "+eval", "+cluster|slots")
        with connect(node, "app", "tiger") as app:
            for word, name in (("NoDeS", b"cluster|nodes"), ("frob", b"cluster")):
                text = b"User app has no permissions to run the '%s' command" % name
                assert app.ask("CLUSTER", word).plain() == b"NOPERM " + text
                assert admin.value("ACL", "LOG", 1)[0][7] == name
                assert admin.value("ACL", "DRYRUN", "app", "CLUSTER", word) == text
                assert text in app.ask("EVAL", "return redis.call('CLUSTER', ARGV[1])", 0, word).plain()
            assert app.ask("EVAL", "return redis.call('CLUSTER')", 0).is_error


def test_the_log_shows_exec_if_a_queued_command_has_become_forbidden(kv):
    node = kv.node()
    with connect(node) as admin:
        admin.value("ACL", "SETUSER", "app", "on", ">tiger", "~*", "+@all")
        with connect(node, "app", "tiger") as app:
            app.value("MULTI")
            app.value("GET", "k")
            admin.value("ACL", "SETUSER", "app", "-get")
            assert b"NOPERM" in app.ask("EXEC").raw
        entry = admin.value("ACL", "LOG", 1)[0]
    assert entry[7] == b"get" and b" cmd=exec " in entry[13]
