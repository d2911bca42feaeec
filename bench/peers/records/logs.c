// A day of an application's logs, as JSON with long messages: logs FOLDER RECORDS FILES
#include "records.h"

static const char *SERVICES[] = {"gateway", "checkout", "catalog", "search", "payments", "accounts", "shipping", "mailer"};
static const char *METHODS[] = {"GET", "GET", "GET", "POST", "PUT", "DELETE"};
static const char *ROUTES[] = {"/api/orders", "/api/cart", "/api/products", "/api/users", "/api/search", "/api/invoices"};
static const char *AGENTS[] = {"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0", "curl/8.5.0",
                               "Mozilla/5.0 (iPhone; CPU iPhone OS 18_3 like Mac OS X) AppleWebKit/605.1.15"};
static const char *PHRASES[] = {
    "request completed after the cache was refreshed from the primary",
    "loaded the user's settings and applied the default policy",
    "query \\\"SELECT id, total FROM orders WHERE customer_id = $1\\\" returned its rows",
    "retrying the call to the upstream service with a longer delay",
    "wrote the report to C:\\\\exports\\\\daily\\\\report.csv",
    "payload was {\\\"id\\\":42,\\\"state\\\":\\\"open\\\"}",
    "search for “crème brûlée” matched no product",
    "the connection pool has no idle connections left and will grow",
    "token accepted for the scopes read:orders and write:cart",
    "upstream timeout while waiting for the response headers",
    "published the event to the queue and got its acknowledgement",
};
static const char *FRAMES[] = {"OrderService.place(OrderService.java:", "Pool.acquire(Pool.java:", "Router.handle(Router.java:"};

static void entry(int64_t index, int64_t records) {
    int is_error = percent(4);
    const char *service = SERVICES[skewed(COUNT(SERVICES))];
    put("{\"time\":\""), iso_time(BASE + index * 86400000 / records + below(200), 0);
    put("\",\"level\":\""), put(is_error ? "ERROR" : percent(8) ? "WARN" : percent(25) ? "DEBUG" : "INFO");
    put("\",\"service\":\""), put(service), put("\",\"host\":\""), put(service), put("-"), number(below(12));
    put("\",\"request_id\":\""), uuid(), put("\",\"message\":\"");
    for (uint64_t left = below(6) + 2; left--;) put(PICK(PHRASES)), put(" ("), number(below(100000)), put(left ? "); " : ")");
    for (uint64_t left = is_error ? below(16) + 5 : 0; left--;)
        put("\\n\\tat com.example.shop."), put(PICK(FRAMES)), number(below(900) + 1), put(")");
    put("\",\"attributes\":{");
    if (percent(90)) {
        put("\"http\":{\"method\":\""), put(PICK(METHODS)), put("\",\"route\":\""), put(PICK(ROUTES));
        put("\",\"status\":"), number(is_error ? 500 + below(4) : percent(6) ? 404 : 200);
        put(",\"agent\":\""), put(PICK(AGENTS)), put("\"},");
    }
    put("\"duration_ms\":"), number(skewed(2000)), put(",\"user\":");
    if (percent(30)) put("null");
    else put("{\"id\":"), number(skewed(100000)), put(",\"roles\":[\"customer\"]}");
    put("},\"thread\":\"worker-"), number(below(32)), put("\"}\n");
}

int main(int argc, char **argv) { return generate(argc, argv, "json", NULL, entry); }
