// Four hours of card payments, as JSON: payments FOLDER RECORDS FILES. There is a card for every ten payments.
#include "records.h"

static const char *COUNTRIES[] = {"DE", "FR", "GB", "US", "NL", "ES", "IT", "PL", "SE", "CH", "AT", "BR"};

static void payment(int64_t index, int64_t records) {
    uint64_t card = skewed(records / 10 + 1), bits = mix(card + 1);
    put("{\"id\":"), number(index), put(",\"paid_at\":\""), iso_time(BASE + index * 14400000 / records, 0);
    put("\",\"card\":\"card_"), hex(bits, 12), put("\",\"merchant\":"), number(skewed(5000));
    put(",\"country\":\""), put(percent(95) ? COUNTRIES[bits % COUNT(COUNTRIES)] : PICK(COUNTRIES));
    put("\",\"amount\":"), decimal(skewed(50000) + 1, 2, '.');
    put(",\"channel\":\""), put(percent(40) ? "online" : "terminal"), put("\"}\n");
}

int main(int argc, char **argv) { return generate(argc, argv, "json", NULL, payment); }
