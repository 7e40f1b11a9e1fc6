/* Counting the requests that a node forwards. */
#include "unit.h"

#include "kv/client/request_count.h"

TEST(request_count_is_the_same_wherever_the_input_is_split)
{
    const struct bytes input =
        bytes_text("*0\r\n"
                   "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$14\r\n*1\r\n$4\r\nPING\r\n\r\n"
                   "\r\n"
                   "GET 12\n"
                   "*1\r\n$4\r\nPING\r\n"
                   "PING\r\n");
    for (size_t split = 0; split <= input.size; split++) {
        struct request_count c = {};
        uint64_t requests = request_count_read(&c, bytes_of(input.data, split));
        requests += request_count_read(&c, bytes_after(input, split));
        assert_int_equal(requests, 4);
    }
}
