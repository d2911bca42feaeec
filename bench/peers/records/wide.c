// A year of invoices, as CSV of 50 columns: wide FOLDER RECORDS FILES [semicolons]
// With `semicolons`, the same values have decimal commas, and semicolons between them.
#include "records.h"

static char separator = ',', mark = '.';

static const char *REGIONS[] = {"North", "South", "East", "West", "Central", "Overseas"};
static const char *COMPANIES[] = {"Miller, Sons & Co.", "Bäckerei Weiß", "The \"\"Corner\"\" Shop", "Nordic Timber",
                                  "Acme Tools", "Harbour Foods; Export", "Delta Logistics", "Green Valley Farms"};
static const char *CITIES[] = {"Berlin", "Zürich", "Lyon", "Porto", "Dublin", "Vienna", "Oslo", "Milan"};
static const char *WORDS[] = {"open", "closed", "standard", "express", "retail", "wholesale", "manual", "automatic"};
static const char *REMARKS[] = {"Deliver to gate 4, ask for the foreman", "Paid in part; the rest follows",
                                "Marked as \"\"urgent\"\" by phone", "Repeat order"};

static void quoted(const char *text) { put("\""), put(text), put("\""); }
static void serial(int64_t time) { (void)time, put("K-"), digits(below(1000000), 6); }
static void region(int64_t time) { (void)time, put(PICK(REGIONS)); }
static void company(int64_t time) { (void)time, quoted(PICK(COMPANIES)); }
static void city(int64_t time) { (void)time, quoted(PICK(CITIES)); }
static void word(int64_t time) { (void)time, put(PICK(WORDS)); }
static void remark(int64_t time) { (void)time, quoted(PICK(REMARKS)); }
static void count(int64_t time) { (void)time, number(skewed(500) + 1); }
static void money(int64_t time) { (void)time, decimal(skewed(2000000), 2, mark); }
static void balance(int64_t time) { (void)time, decimal(below(200000) - 100000, 2, mark); }
static void rate(int64_t time) { (void)time, decimal(below(20000), 4, mark); }
static void flag(int64_t time) { (void)time, put(percent(60) ? "true" : "false"); }
static void later_day(int64_t time) { date(time + below(60) * 86400000); }
static void later_time(int64_t time) { date_and_time(time + below(30 * 86400000L), " "); }

// The columns after `id`, and the percent of their fields that are empty.
static const struct { const char *name; void (*write)(int64_t); int empty; } COLUMNS[] = {
    {"invoice_no", serial, 0}, {"issued", date, 0}, {"due", later_day, 0}, {"shipped", later_day, 15},
    {"settled", later_day, 40}, {"created_at", later_time, 0}, {"updated_at", later_time, 0},
    {"approved_at", later_time, 30}, {"customer_no", serial, 0}, {"customer", company, 0}, {"bill_city", city, 0},
    {"ship_city", city, 20}, {"region", region, 0}, {"supplier", company, 10}, {"carrier", company, 25},
    {"status", word, 0}, {"channel", word, 0}, {"priority", word, 10}, {"segment", word, 5}, {"terms", word, 5},
    {"product_no", serial, 0}, {"contract_no", serial, 60}, {"cost_centre", serial, 10}, {"quantity", count, 0},
    {"packages", count, 5}, {"pallets", count, 70}, {"days_open", count, 0}, {"reminders", count, 80},
    {"unit_price", money, 0}, {"net", money, 0}, {"tax", money, 0}, {"gross", money, 0}, {"discount", money, 50},
    {"freight", money, 20}, {"insurance", money, 75}, {"cost", money, 0}, {"margin", balance, 0},
    {"balance", balance, 10}, {"tax_rate", rate, 0}, {"exchange_rate", rate, 0}, {"weight", rate, 5},
    {"volume", rate, 30}, {"paid", flag, 0}, {"exported", flag, 0}, {"disputed", flag, 50}, {"recurring", flag, 0},
    {"taxable", flag, 0}, {"remark", remark, 50}, {"internal_note", remark, 85},
};

static void header(void) {
    put("id");
    for (size_t column = 0; column < COUNT(COLUMNS); column++) *end++ = separator, put(COLUMNS[column].name);
    put("\n");
}

static void invoice(int64_t index, int64_t records) {
    number(index + 1);
    for (size_t column = 0; column < COUNT(COLUMNS); column++) {
        *end++ = separator;
        if (!percent(COLUMNS[column].empty)) COLUMNS[column].write(BASE + index * 365 / records * 86400000);
    }
    put("\n");
}

int main(int argc, char **argv) {
    if (argc > 4 && !strcmp(argv[4], "semicolons")) separator = ';', mark = ',';
    return generate(argc, argv, "csv", header, invoice);
}
