/* The checksum that ends a dump.rdb and a reply of DUMP: CRC-64 with Jones' polynomial, reflected, without inversions. */
#ifndef KV_RDB_CRC64_H
#define KV_RDB_CRC64_H

#include <stddef.h>
#include <stdint.h>

/* Returns `crc` continued over the bytes. Begin with 0. */
uint64_t crc64_add(uint64_t crc, const void *bytes, size_t len);

#endif
