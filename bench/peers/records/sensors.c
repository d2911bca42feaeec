// A day of sensor readings, as JSON with doubles, arrays and times in milliseconds: sensors FOLDER RECORDS FILES
#include "records.h"

// With all 17 digits, as programs print what they have computed.
static void computed(double low, double high) {
    end += sprintf(end, "%.17g", low + (high - low) * (double)(draw() >> 11) / 0x1p53);
}

static void reading(int64_t index, int64_t records) {
    uint64_t device = below(2000), bits = mix(device + 1);
    put("{\"device\":\"sensor-"), digits(device, 5), put("\",\"ts\":"), number(BASE + index * 86400000 / records + below(1000));
    put(",\"temperature\":"), computed(-15, 40), put(",\"humidity\":");
    if (percent(3)) put("null");
    else decimal(below(1000), 1, '.');
    put(",\"pressure\":"), decimal(95000 + below(10000), 2, '.');
    put(",\"drift\":"), decimal(100 + below(900), 2, '.'), put("e-0"), number(below(4) + 5);
    put(",\"battery\":"), number(below(101)), put(",\"ok\":"), put(percent(98) ? "true" : "false");
    put(",\"position\":["), decimal(bits % 120000000 - 60000000, 6, '.'), put(",");
    decimal((bits >> 32) % 360000000 - 180000000, 6, '.'), put("],\"vibration\":[");
    for (uint64_t left = below(9) + 8; left--;) decimal(below(40000) - 20000, 4, '.'), put(left ? "," : "]");
    put(",\"firmware\":\"2."), number(bits % 7), put(".1\",\"rssi\":-"), number(below(60) + 30), put("}\n");
}

int main(int argc, char **argv) { return generate(argc, argv, "json", NULL, reading); }
