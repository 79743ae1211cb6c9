/* This file stops unit tests from parsing the system's CA certificates. Criterion initializes libgit2 in every test
 * process, and Debian's libgit2 then loads all CA certificates, which takes longer than most tests. The function below
 * overrides the mbedTLS function. */
int mbedtls_x509_crt_parse_file(void *chain, const char *path);

__attribute__((visibility("default"))) int mbedtls_x509_crt_parse_file(void *chain, const char *path)
{
    (void)chain, (void)path;
    return 0;
}
