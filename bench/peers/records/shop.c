// A shop's orders over a week, as JSON of about 600 bytes: shop FOLDER RECORDS FILES
#include "records.h"

typedef struct { const char *code, *currency; int offset; const char *cities[3], *streets[2]; } Country;

// A country that is listed more often has more customers.
static const Country COUNTRIES[] = {
    {"DE", "EUR", 60, {"Berlin", "München", "Köln"}, {"Hauptstraße", "Lindenallee"}},
    {"DE", "EUR", 60, {"Hamburg", "Leipzig", "Bremen"}, {"Am Markt", "Bahnhofsplatz"}},
    {"US", "USD", -300, {"New York", "Boston", "Atlanta"}, {"Main Street", "Park Avenue"}},
    {"US", "USD", -360, {"Chicago", "Austin", "Dallas"}, {"Oak Street", "Lake Drive"}},
    {"US", "USD", -480, {"Seattle", "San Diego", "Portland"}, {"Pine Street", "Ocean Boulevard"}},
    {"GB", "GBP", 0, {"London", "Leeds", "Bristol"}, {"High Street", "St John's Road"}},
    {"FR", "EUR", 60, {"Paris", "Lyon", "Orléans"}, {"Rue de l'Église", "Avenue Foch"}},
    {"ES", "EUR", 60, {"Madrid", "Málaga", "Sevilla"}, {"C\\/ Mayor", "Paseo del Prado"}},
    {"NL", "EUR", 60, {"Amsterdam", "Utrecht", "Delft"}, {"Kerkstraat", "Molenweg"}},
    {"PL", "PLN", 60, {"Warszawa", "Łódź", "Krak\\u00f3w"}, {"ul. Polna", "ul. Lipowa"}},
    {"SE", "SEK", 60, {"Stockholm", "Malmö", "Uppsala"}, {"Storgatan", "Kungsgatan"}},
    {"CA", "CAD", -300, {"Toronto", "Montr\\u00e9al", "Ottawa"}, {"King Street", "Bay Street"}},
    {"BR", "BRL", -180, {"São Paulo", "Recife", "Curitiba"}, {"Rua Augusta", "Avenida Brasil"}},
    {"IN", "INR", 330, {"Mumbai", "Pune", "Chennai"}, {"MG Road", "Station Road"}},
    {"JP", "JPY", 540, {"東京", "Osaka", "Kyoto"}, {"銀座", "Chuo-dori"}},
    {"AU", "AUD", 660, {"Sydney", "Melbourne", "Hobart"}, {"George Street", "Collins Street"}},
};
// Each name, and how it is written in an e-mail address.
static const char *FIRST_NAMES[][2] = {
    {"Anna", "anna"}, {"James", "james"}, {"Maria", "maria"}, {"Oliver", "oliver"}, {"Priya", "priya"},
    {"Lucas", "lucas"}, {"Emma", "emma"}, {"Noah", "noah"}, {"Sofia", "sofia"}, {"Daniel", "daniel"},
    {"Hannah", "hannah"}, {"Thomas", "thomas"}, {"Zoë", "zoe"}, {"José", "jose"}, {"Ren\\u00e9e", "renee"},
    {"Robert \\\"Bob\\\"", "bob"}, {"Laura", "laura"}, {"Erik", "erik"}, {"Chen", "chen"}, {"Amira", "amira"},
};
static const char *LAST_NAMES[][2] = {
    {"Smith", "smith"}, {"Schmidt", "schmidt"}, {"Martin", "martin"}, {"Johnson", "johnson"}, {"Patel", "patel"},
    {"Silva", "silva"}, {"Brown", "brown"}, {"de Vries", "devries"}, {"Nowak", "nowak"}, {"O'Brien", "obrien"},
    {"Müller", "mueller"}, {"García", "garcia"}, {"佐藤", "sato"}, {"Andersson", "andersson"}, {"Taylor", "taylor"},
    {"Dubois", "dubois"}, {"Wilson", "wilson"},
};
static const char *DOMAINS[] = {"example.com", "example.org", "mail.example"};
static const char *ARTICLES[] = {"Desk lamp", "Wool socks", "Notebook A5", "USB-C cable", "Tea pot", "Backpack", "Yoga mat",
                                 "Monitor 27\\\"", "Café mug", "Rain coat", "Chess set", "Frying pan", "Pencils"};
static const char *STATES[] = {"paid", "paid", "paid", "paid", "pending", "refunded"};
static const char *SOURCES[] = {"search", "newsletter", "social", "direct"};
static const char *CHANNELS[] = {"web", "ios", "android"};
static const char *NOTES[] = {"Ring twice.\\nThanks!", "Leave it at the \\\"back\\\" door", "Happy birthday \\ud83c\\udf89"};

static const int64_t WEEK = 7 * 86400000, CUSTOMERS = 200000, CATALOG = 5000;

static void customer(uint64_t id, const Country *country) {
    uint64_t bits = mix(id + 1) >> 8;
    const char **first = FIRST_NAMES[bits % COUNT(FIRST_NAMES)], **last = LAST_NAMES[(bits >> 8) % COUNT(LAST_NAMES)];
    put("{\"id\":\"c_"), digits(id, 6), put("\",\"name\":\""), put(first[0]), put(" "), put(last[0]), put("\",\"email\":");
    if (id % 50 == 49) put("null");
    else put("\""), put(first[1]), put("."), put(last[1]), number(id), put("@"), put(DOMAINS[id % COUNT(DOMAINS)]), put("\"");
    put(",\"vip\":"), put((bits >> 16) % 10 ? "false" : "true");
    put(",\"address\":{\"street\":\""), put(country->streets[bits >> 20 & 1]), put(" "), number((bits >> 22) % 200 + 1);
    put("\",\"city\":\""), put(country->cities[(bits >> 30) % 3]);
    if (id % 20 != 19) put("\",\"zip\":\""), digits((bits >> 34) % 100000, 5);
    put("\",\"country\":\""), put(country->code), put("\"}}");
}

// Returns what they cost, in cents.
static int64_t items(void) {
    int64_t total = 0;
    put("[");
    for (uint64_t left = below(4) + 1; left--;) {
        uint64_t article = skewed(CATALOG), quantity = skewed(5) + 1, price = mix(article + 7) % 200 * 100 + 99;
        put("{\"sku\":\"A-"), digits(article, 5), put("\",\"title\":\""), put(ARTICLES[article % COUNT(ARTICLES)]);
        put("\",\"quantity\":"), number(quantity), put(",\"price\":"), decimal(price, 2, '.'), put(left ? "}," : "}]");
        total += quantity * price;
    }
    return total;
}

static void order(int64_t index, int64_t records) {
    uint64_t id = skewed(CUSTOMERS);
    const Country *country = COUNTRIES + mix(id + 1) % COUNT(COUNTRIES);
    put("{\"order_id\":\"ord_"), hex(mix(index + 1), 16);
    put("\",\"created_at\":\""), iso_time(BASE + index * WEEK / records + below(5000), country->offset);
    put("\",\"status\":\""), put(PICK(STATES)), put("\",\"currency\":\""), put(country->currency);
    put("\",\"url\":\"https://shop.example.com/cart/"), hex(draw(), 8), put("?ref="), put(PICK(SOURCES));
    put("\",\"customer\":"), customer(id, country), put(",\"items\":");
    int64_t total = items();
    put(",\"amount\":"), decimal(total, 2, '.'), put(",\"gift\":"), put(percent(8) ? "true" : "false");
    if (percent(15)) put(",\"coupon\":\"SPRING"), number(below(30)), put("\"");
    else if (percent(50)) put(",\"coupon\":null");
    // The benchmark's table declares none of the rest.
    put(",\"channel\":\""), put(PICK(CHANNELS)), put("\",\"v\":3");
    if (percent(20)) put(",\"experiment\":{\"name\":\"checkout\",\"arms\":[1,"), number(below(9) + 2), put("]}");
    if (percent(5)) put(",\"note\":\""), put(PICK(NOTES)), put("\"");
    put("}\n");
}

int main(int argc, char **argv) { return generate(argc, argv, "json", NULL, order); }
