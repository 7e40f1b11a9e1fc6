# CPack runs this before dpkg-shlibdeps. Debian's zstd has no list of symbols, so the package would demand 1.5, which
# Ubuntu 22.04 lacks. The program uses only functions of 1.4.0. The static library is no way out: it has no threads.
file(WRITE ${CPACK_TEMPORARY_DIRECTORY}/debian/shlibs.local "libzstd 1 libzstd1 (>= 1.4.0)\n")
