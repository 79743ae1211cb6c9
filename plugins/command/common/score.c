/* This file formats scores with the Grisu2 algorithm from Loitsch, "Printing Floating-Point Numbers
 * Quickly and Accurately with Integers" (2010). The result is nearly always the shortest possible.
 * In the other cases, Valkey's is not the shortest either. */
#include "plugins/command/common/score.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

struct binary { /* The value is fraction * 2^exponent. */
    uint64_t fraction;
    int exponent;
};

struct decimal { /* The value is digits * 10^exponent. */
    char digits[24];
    int n, exponent;
};

#define FIRST_POWER (-348)
#define POWER_STEP 8
/* The powers 10^-348, 10^-340 and so on, rounded to 64 bits. */
static const struct binary powers[] = {
    {0xfa8fd5a0081c0288, -1220}, {0xbaaee17fa23ebf76, -1193}, {0x8b16fb203055ac76, -1166},
    {0xcf42894a5dce35ea, -1140}, {0x9a6bb0aa55653b2d, -1113}, {0xe61acf033d1a45df, -1087},
    {0xab70fe17c79ac6ca, -1060}, {0xff77b1fcbebcdc4f, -1034}, {0xbe5691ef416bd60c, -1007},
    {0x8dd01fad907ffc3c, -980},  {0xd3515c2831559a83, -954},  {0x9d71ac8fada6c9b5, -927},
    {0xea9c227723ee8bcb, -901},  {0xaecc49914078536d, -874},  {0x823c12795db6ce57, -847},
    {0xc21094364dfb5637, -821},  {0x9096ea6f3848984f, -794},  {0xd77485cb25823ac7, -768},
    {0xa086cfcd97bf97f4, -741},  {0xef340a98172aace5, -715},  {0xb23867fb2a35b28e, -688},
    {0x84c8d4dfd2c63f3b, -661},  {0xc5dd44271ad3cdba, -635},  {0x936b9fcebb25c996, -608},
    {0xdbac6c247d62a584, -582},  {0xa3ab66580d5fdaf6, -555},  {0xf3e2f893dec3f126, -529},
    {0xb5b5ada8aaff80b8, -502},  {0x87625f056c7c4a8b, -475},  {0xc9bcff6034c13053, -449},
    {0x964e858c91ba2655, -422},  {0xdff9772470297ebd, -396},  {0xa6dfbd9fb8e5b88f, -369},
    {0xf8a95fcf88747d94, -343},  {0xb94470938fa89bcf, -316},  {0x8a08f0f8bf0f156b, -289},
    {0xcdb02555653131b6, -263},  {0x993fe2c6d07b7fac, -236},  {0xe45c10c42a2b3b06, -210},
    {0xaa242499697392d3, -183},  {0xfd87b5f28300ca0e, -157},  {0xbce5086492111aeb, -130},
    {0x8cbccc096f5088cc, -103},  {0xd1b71758e219652c, -77},   {0x9c40000000000000, -50},
    {0xe8d4a51000000000, -24},   {0xad78ebc5ac620000, 3},     {0x813f3978f8940984, 30},
    {0xc097ce7bc90715b3, 56},    {0x8f7e32ce7bea5c70, 83},    {0xd5d238a4abe98068, 109},
    {0x9f4f2726179a2245, 136},   {0xed63a231d4c4fb27, 162},   {0xb0de65388cc8ada8, 189},
    {0x83c7088e1aab65db, 216},   {0xc45d1df942711d9a, 242},   {0x924d692ca61be758, 269},
    {0xda01ee641a708dea, 295},   {0xa26da3999aef774a, 322},   {0xf209787bb47d6b85, 348},
    {0xb454e4a179dd1877, 375},   {0x865b86925b9bc5c2, 402},   {0xc83553c5c8965d3d, 428},
    {0x952ab45cfa97a0b3, 455},   {0xde469fbd99a05fe3, 481},   {0xa59bc234db398c25, 508},
    {0xf6c69a72a3989f5c, 534},   {0xb7dcbf5354e9bece, 561},   {0x88fcf317f22241e2, 588},
    {0xcc20ce9bd35c78a5, 614},   {0x98165af37b2153df, 641},   {0xe2a0b5dc971f303a, 667},
    {0xa8d9d1535ce3b396, 694},   {0xfb9b7cd9a4a7443c, 720},   {0xbb764c4ca7a44410, 747},
    {0x8bab8eefb6409c1a, 774},   {0xd01fef10a657842c, 800},   {0x9b10a4e5e9913129, 827},
    {0xe7109bfba19c0c9d, 853},   {0xac2820d9623bf429, 880},   {0x80444b5e7aa7cf85, 907},
    {0xbf21e44003acdd2d, 933},   {0x8e679c2f5e44ff8f, 960},   {0xd433179d9c8cb841, 986},
    {0x9e19db92b4e31ba9, 1013},  {0xeb96bf6ebadf77d9, 1039},  {0xaf87023b9bf0ee6b, 1066},
};

static struct binary multiply(uint64_t fraction, int exponent, struct binary by)
{
    unsigned __int128 product = (unsigned __int128)fraction * by.fraction + (UINT64_C(1) << 63);
    return (struct binary){(uint64_t)(product >> 64), exponent + by.exponent + 64};
}

/* choose_power() returns the index of the power of ten that scales a binary exponent into the range
 * from -60 to -32. */
static int choose_power(int exponent)
{
    int i = ((int)(-(exponent + 87) * 0.30102999566398114) - FIRST_POWER) / POWER_STEP;
    while (exponent + powers[i].exponent + 64 < -60) i++;
    while (exponent + powers[i].exponent + 64 > -32) i--;
    return i;
}

/* generate_digits() emits digits of the upper bound until the remainder is within `width`. It then
 * lowers the last digit towards the exact number, which lies `distance` below the upper bound. */
static void generate_digits(struct binary upper, uint64_t width, uint64_t distance,
                            struct decimal *d)
{
    int shift = -upper.exponent;
    uint64_t rest = upper.fraction;
    /* The integer part has at most 32 bits, and a 32-bit division is several times faster. */
    uint32_t power = 1;
    for (; power <= (rest >> shift) / 10; power *= 10) d->exponent++;
    uint64_t unit = (uint64_t)power << shift;
    d->n = 0;
    for (bool whole = true;; d->exponent--) {
        uint64_t digit = power == 1 ? rest >> shift : (uint32_t)(rest >> shift) / power;
        if (digit || d->n) d->digits[d->n++] = (char)('0' + digit);
        rest -= digit * unit;
        if (rest < width || (whole && rest == width)) break;
        if (power > 1) {
            power /= 10;
            unit = (uint64_t)power << shift;
        } else {
            whole = false;
            rest *= 10;
            width *= 10;
            distance *= 10;
        }
    }
    while (rest < distance && width - rest >= unit &&
           (rest + unit < distance || distance - rest > rest + unit - distance)) {
        d->digits[d->n - 1]--;
        rest += unit;
    }
}

static void to_decimal(double positive, struct decimal *ret)
{
    const uint64_t hidden = UINT64_C(1) << 52;
    uint64_t bits;
    memcpy(&bits, &positive, sizeof bits);
    uint64_t fraction = bits < hidden ? bits : (bits & (hidden - 1)) | hidden;
    int shift = __builtin_clzll(fraction);
    int exponent = (bits < hidden ? 1 : (int)(bits >> 52)) - 1075 - shift;
    uint64_t half_step = UINT64_C(1) << (shift - 1), middle = fraction << shift;
    int power = choose_power(exponent);
    struct binary upper = multiply(middle + half_step, exponent, powers[power]);
    uint64_t lower = middle - (fraction == hidden ? half_step / 2 : half_step);
    lower = multiply(lower, exponent, powers[power]).fraction + 1;
    middle = multiply(middle, exponent, powers[power]).fraction;
    upper.fraction--;
    ret->exponent = -(FIRST_POWER + power * POWER_STEP);
    generate_digits(upper, upper.fraction - lower, upper.fraction - middle, ret);
}

static char *put_digits(char *to, const struct decimal *d, int from, int end)
{
    for (int i = from; i < end; i++) *to++ = i >= 0 && i < d->n ? d->digits[i] : '0';
    return to;
}

static char *put_decimal(char *to, const struct decimal *d)
{
    int point = d->n + d->exponent, magnitude = abs(point - 1);
    if (d->exponent >= 0 && magnitude < d->n + 7) return put_digits(to, d, 0, point);
    if (d->exponent < 0 && (d->exponent > -7 || magnitude < 4)) {
        to = put_digits(to, d, point > 0 ? 0 : point - 1, point);
        *to++ = '.';
        return put_digits(to, d, point, d->n);
    }
    *to++ = d->digits[0];
    if (d->n > 1) *to++ = '.';
    to = put_digits(to, d, 1, d->n);
    *to++ = 'e';
    *to++ = point > 0 ? '+' : '-';
    if (magnitude > 99) *to++ = (char)('0' + magnitude / 100);
    if (magnitude > 9) *to++ = (char)('0' + magnitude / 10 % 10);
    *to++ = (char)('0' + magnitude % 10);
    return to;
}

struct loom_slice score_to_text(char at[SCORE_TEXT_BYTES], double score)
{
    struct decimal decimal;
    if (isinf(score)) return score > 0 ? loom_slice_of("inf", 3) : loom_slice_of("-inf", 4);
    if (score == 0) return signbit(score) ? loom_slice_of("-0", 2) : loom_slice_of("0", 1);
    if (fabs(score) <= 0x1p62 && score == (double)(int64_t)score)
        return slice_from_int(at, (int64_t)score);
    at[0] = '-';
    to_decimal(fabs(score), &decimal);
    return loom_slice_of(at, (size_t)(put_decimal(at + (score < 0), &decimal) - at));
}

void score_reply(struct loom_call *call, double score)
{
    char digits[SCORE_TEXT_BYTES];
    struct loom_slice text = score_to_text(digits, score);
    loom_reply_double_text(call, text.data, text.len);
}
