/* Finds the functions of libcurl with dlopen(). */
#include "libcurl.h"

#include <dlfcn.h>
#include <string.h>

/* function: the address of a pointer to a function, which C cannot convert from what dlsym() returns. */
static bool libcurl_find(void *library, const char *name, void *function)
{
    void *found = dlsym(library, name);
    memcpy(function, &found, sizeof found);
    return found != nullptr;
}

const char *libcurl_load(struct libcurl *lib)
{
    void *library = dlopen("libcurl.so.4", RTLD_NOW);
    bool whole = library != nullptr;
#define LIBCURL_FIND(name) whole = whole && libcurl_find(library, "curl_" #name, &lib->name);
    LIBCURL_FUNCTIONS(LIBCURL_FIND)
    return whole ? nullptr : dlerror();
}
