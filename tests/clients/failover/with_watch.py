"""redis-py with a check-and-set. No other client writes the key, so an aborted EXEC is an error. See README.md."""

from reporting import connect, produce, report

kv = connect()


def increment(_: str) -> None:
    with kv.pipeline() as transaction:
        transaction.watch("watch:count")
        count = int(transaction.get("watch:count") or 0) + 1
        transaction.multi()
        transaction.set("watch:count", count).execute()
    report("counted", "watch", count)


produce("watch", increment)
