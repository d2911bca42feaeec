// A day of a web site's events, as JSON of about 440 bytes: site FOLDER RECORDS FILES
#include "records.h"

static const char *SECTIONS[] = {"products", "Products", "articles", "categories", "orders", "users", "help", "api/v2/cart"};
static const char *PAGES[] = {"", "", "/reviews", "/Details", "/edit", "/photos/"};
static const char *CAMPAIGNS[] = {"newsletter", "spring_sale", "partner", "retargeting"};
static const char *REFERRERS[] = {"https://search.example.org/", "https://news.example.net/today", "https://www.example.com/"};
static const char *AGENTS[] = {"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
                               "Mozilla/5.0 (iPhone; CPU iPhone OS 18_3 like Mac OS X) Mobile/15E148",
                               "Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/141.0.0.0 Safari/537.36"};
static const char *COUNTRIES[] = {"US", "DE", "GB", "FR", "IN", "BR", "JP", "CA", "ES", "PL", "SE", "MX"};
static const char *PLANS[] = {"free", "free", "trial", "team", "business"};
static const char *TAGS[] = {"new-menu", "dark", "beta", "big-cart", "quick-pay", "survey", "video", "chat"};

static void key(uint64_t value) { hex(mix(value), 16), hex(mix(~value), 16); }

static void event(int64_t index, int64_t records) {
    // Every fourth event is a click on a page that was viewed a short while before.
    int is_click = index % 4 == 3;
    int64_t view = is_click ? index - 1 - (int64_t)below(3) - 4 * (int64_t)below(index < 400 ? 1 : 100) : index;
    uint64_t visitor = mix(view + 1) % (mix(~view) % (records / 5 + 1) + 1);
    put("{\"id\":"), number(index), put(",\"time\":\""), iso_time(BASE + index * 86400000 / records, 0);
    put("\",\"kind\":\""), put(is_click ? "click" : "view"), put("\",\"view_id\":\""), key(view + (1ull << 40));
    put("\",\"visitor\":\""), key(visitor + (2ull << 40));
    put("\",\"visit\":\""), hex(mix(visitor * 8 + view * 8 / records), 16);
    put("\",\"url\":\"https://www.example.com/"), put(PICK(SECTIONS)), put("/"), number(skewed(500000)), put(PICK(PAGES));
    if (end[-1] == '/') number(below(20));
    if (percent(50)) put("?utm_source="), put(PICK(CAMPAIGNS)), put("&ref="), hex(draw(), 8);
    put("\",\"referrer\":");
    if (percent(30)) put("null");
    else put("\""), put(PICK(REFERRERS)), put("\"");
    put(",\"agent\":\""), put(percent(6) ? "Mozilla/5.0 (compatible; ExampleBot/2.1)" : AGENTS[visitor % COUNT(AGENTS)]);
    put("\",\"millis\":"), number(skewed(3000));
    put(",\"properties\":{\"country\":\""), put(COUNTRIES[mix(visitor) % COUNT(COUNTRIES)]);
    put("\",\"plan\":\""), put(PICK(PLANS)), put("\",\"tags\":[");
    for (uint64_t left = below(4); left--;) put("\""), put(PICK(TAGS)), put(left ? "\"," : "\"");
    put("]}}\n");
}

int main(int argc, char **argv) { return generate(argc, argv, "json", NULL, event); }
