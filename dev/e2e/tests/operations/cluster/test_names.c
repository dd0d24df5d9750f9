/* In a process that loads it with LD_PRELOAD, the lookup of silent.test never ends, and two.test is 127.0.0.2 and 127.0.0.1. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(&getaddrinfo) look_up = dlsym(RTLD_NEXT, "getaddrinfo");
    while (host && !strcmp(host, "silent.test")) pause();
    if (!host || strcmp(host, "two.test")) return look_up(host, service, hints, found);
    int error = look_up("127.0.0.2", service, hints, found);
    return error ? error : look_up("127.0.0.1", service, hints, &(*found)->ai_next);
}
