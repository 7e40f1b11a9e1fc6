/* CRC-64 with the reflected polynomial 0x95AC9329AC4BC9B5. */
#include "kv/rdb/crc64.h"

#include "kv/base/bytes.h"

/* The checksum is linear: that of a byte is the XOR of those of its bits. So the compiler can make a row of 256 from
 * the checksums of the bytes 1, 2, 4 … 128. Each macro doubles the list of the one before. */
#define OF_2(x, a)           (x), (x) ^ (a)
#define OF_4(x, a, b)        OF_2(x, a), OF_2((x) ^ (b), a)
#define OF_8(x, a, b, c)     OF_4(x, a, b), OF_4((x) ^ (c), a, b)
#define OF_16(x, a, b, c, d) OF_8(x, a, b, c), OF_8((x) ^ (d), a, b, c)
#define OF_32(x, e, ...)     OF_16(x, __VA_ARGS__), OF_16((x) ^ (e), __VA_ARGS__)
#define OF_64(x, f, ...)     OF_32(x, __VA_ARGS__), OF_32((x) ^ (f), __VA_ARGS__)
#define OF_128(x, g, ...)    OF_64(x, __VA_ARGS__), OF_64((x) ^ (g), __VA_ARGS__)
#define ROW(a, b, c, d, e, f, g, h)                                                                \
    OF_128(UINT64_C(0), g, f, e, a, b, c, d), OF_128(h, g, f, e, a, b, c, d)

/* [n][b]: the checksum of the byte b and n zeros after it. So eight bytes are taken in one step. */
static const uint64_t TABLE[8][256] = {
    {ROW(0x7AD870C830358979, 0xF5B0E190606B12F2, 0xC038E5739841B68F, 0xAB28ECB46814FE75,
         0x7D08FF3B88BE6F81, 0xFA11FE77117CDF02, 0xDF7ADABD7A6E2D6F, 0x95AC9329AC4BC9B5)},
    {ROW(0x89E99FFD73BDDF69, 0x388A19A9BFEC2DB9, 0x711433537FD85B72, 0xE22866A6FFB0B6E4,
         0xEF09EB1EA7F6FEA3, 0xF54AF06E177A6E2D, 0xC1CCC68F76634F31, 0xA8C0AB4DB4510D09)},
    {ROW(0xF4125129CE4038BE, 0xC37D8400C417E217, 0xADA22E52D0B85745, 0x701D7AF6F9E73DE1,
         0xE03AF5EDF3CE7BC2, 0xEB2CCD88BF0B64EF, 0xFD00BD4226815AB5, 0xD1585CD715952601)},
    {ROW(0x8CE168638C796306, 0x329BF69440655567, 0x6537ED2880CAAACE, 0xCA6FDA510195559C,
         0xBF8692F15BBD3853, 0x545403B1EFEDE3CD, 0xA8A80763DFDBC79A, 0x7A092894E7201C5F)},
    {ROW(0x3504E58B9BA6DD1E, 0x6A09CB17374DBA3C, 0xD413962E6E9B7478, 0x837E0A0F85A17B9B,
         0x2DA5324C53D5645D, 0x5B4A6498A7AAC8BA, 0xB694C9314F559174, 0x4670B431C63CB183)},
    {ROW(0xE39D1389931B9354, 0xEC6301407EA0B5C3, 0xF39F24D3A5D6F8ED, 0xCC676FF4133A62B1,
         0xB397F9BB7EE35609, 0x4C76D525A5513F79, 0x98EDAA4B4AA27EF2, 0x1A8272C5CDD36E8F)},
    {ROW(0x62A95DE6E302EFF2, 0xC552BBCDC605DFE4, 0xA1FC51C8D49C2CA3, 0x68A185C2F1AFCA2D,
         0xD1430B85E35F945A, 0x89DF31589E28BBDF, 0x38E744E264C6E4D5, 0x71CE89C4C98DC9AA)},
    {ROW(0x381D0015C96F4444, 0x703A002B92DE8888, 0xE074005725BD1110, 0xEBB126FD13EDB14B,
         0xFC3B6BA97F4CF1FD, 0xD32FF101A60E7091, 0x8D06C450148B7249, 0x3154AEF3718177F9)},
};

uint64_t crc64_add(uint64_t crc, const void *bytes, size_t len)
{
    const uint8_t *at = bytes;
    for (; len >= 8; at += 8, len -= 8) {
        uint64_t word = get_u64(at) ^ crc;
        crc = 0;
#pragma GCC unroll 8
        for (int i = 0; i < 8; i++)
            crc ^= TABLE[7 - i][(word >> (8 * i)) & 0xFF];
    }
    for (; len > 0; at++, len--)
        crc = TABLE[0][(crc ^ *at) & 0xFF] ^ (crc >> 8);
    return crc;
}
