/*
 * Linked into the static binary. A static glibc still loads the modules that /etc/nsswitch.conf
 * names. They belong to the host's glibc, and another version can crash the process. So lookups
 * use only the modules that are built in: the files in /etc, and DNS.
 */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_modules(void)
{
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
    __nss_configure_lookup("group", "files");
    __nss_configure_lookup("services", "files");
}
