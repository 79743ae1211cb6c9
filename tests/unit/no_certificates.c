/* no_certificates.c - spares each unit test the parsing of the system's certificates.
 *
 * Criterion starts libgit2, for its diffs, in the process of every test, and Debian's libgit2 then loads all
 * certificate authorities: that takes longer than most tests.  This function stands before mbedTLS's. */
int mbedtls_x509_crt_parse_file(void *chain, const char *path);

__attribute__((visibility("default"))) int mbedtls_x509_crt_parse_file(void *chain, const char *path)
{
    (void)chain, (void)path;
    return 0;
}
