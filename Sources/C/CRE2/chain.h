// A quick way for patterns such as `/[0-9]+` or `^https?://([^/]+)`: a chain of repeated characters, in which the next
// byte always tells whether a repetition goes on. It gives RE2's match and groups, or declines.
#pragma once
#include <re2/re2.h>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string_view>
#include <vector>

class Chain {
    static constexpr size_t links_max = 64;

    struct Link {
        size_t least = 1, most = 1;
        // False for all bytes beyond ASCII.
        bool takes[256] = {};
    };
    std::vector<Link> links;
    // The links at which each group begins and ends. The first pair is for the whole match.
    std::vector<size_t> edges{0, 0};
    bool is_at_start = false, is_at_end = false;

public:
    enum Outcome { none, found, declined };

    // NULL if the pattern is no chain. It is as RegexTranslator.swift writes it.
    static std::unique_ptr<Chain> of(const RE2 &regex) {
        auto chain = std::make_unique<Chain>();
        return chain->read(regex.pattern(), regex.options()) && chain->leaves_no_choice() ? std::move(chain) : nullptr;
    }

    // As dp_regex_match. It declines when it meets a byte beyond ASCII, or has tried so much that RE2 is faster.
    Outcome match(const uint8_t *text, size_t length, size_t from, int32_t *spans, int count) const {
        size_t places[links_max + 1], steps = 0;
        const Link &first = links.front();
        for (size_t start = from; start <= (is_at_start ? 0 : length); start++) {
            if (!is_at_start && first.least > 0)
                while (start < length && !first.takes[text[start]] && text[start] < 0x80) start++;
            size_t at = places[0] = start, done = 0;
            for (const Link &link : links) {
                const size_t end = at + std::min(link.most, length - at);
                while (at < end && link.takes[text[at]]) at++;
                if (at < length && text[at] >= 0x80) return declined;
                if (at - places[done] < link.least) break;
                places[++done] = at;
            }
            if (done == links.size() && (!is_at_end || at == length)) {
                for (int edge = 0; edge < 2 * count; edge++) spans[edge] = int32_t(places[edges[edge]]);
                return found;
            }
            if ((steps += at - start + done) > 4 * (start - from) + 256) return declined;
        }
        return none;
    }

private:
    static bool take(std::string_view &rest, std::string_view prefix) {
        if (rest.substr(0, prefix.size()) != prefix) return false;
        rest.remove_prefix(prefix.size());
        return true;
    }

    bool read(std::string_view rest, const RE2::Options &options) {
        std::vector<size_t> open;
        is_at_start = take(rest, "\\A");
        while (!rest.empty() && !(is_at_end = rest == "\\z")) {
            if (size_t size = character_size(rest)) {
                // RE2 knows what classes and cases mean.
                RE2 character(re2::StringPiece(rest.data(), size), options);
                if (!character.ok() || links.size() == links_max) return false;
                Link &link = links.emplace_back();
                for (int byte = 0; byte < 0x80; byte++) link.takes[byte] = RE2::FullMatch(std::string(1, char(byte)), character);
                rest.remove_prefix(size);
                read_quantifier(rest, link);
            } else if (take(rest, "(")) {
                edges.insert(edges.end(), 2, links.size());
                open.push_back(edges.size() - 1);
            } else if (take(rest, ")")) {
                edges[open.back()] = links.size();
                open.pop_back();
            } else {
                return false;
            }
        }
        edges[1] = links.size();
        return !links.empty();
    }

    // The length of the part at the start that stands for one character. 0 if something else is there.
    static size_t character_size(std::string_view rest) {
        const char first = rest[0];
        if (first == '[') return rest.find(']') + 1;
        if (rest.substr(0, 3) == "\\x{") return rest.find('}') + 1;
        if (rest.substr(0, 6) == "(?s:.)") return 6;
        return first == '_' || (first >= '0' && first <= '9') || ((first | 0x20) >= 'a' && (first | 0x20) <= 'z');
    }

    static void read_quantifier(std::string_view &rest, Link &link) {
        if (take(rest, "?")) link.least = 0;
        else if (take(rest, "+")) link.most = SIZE_MAX;
        else if (take(rest, "*")) link.least = 0, link.most = SIZE_MAX;
        else if (take(rest, "{")) {
            char *end;
            link.least = link.most = std::strtoul(rest.data(), &end, 10);
            if (*end == ',') link.most = end[1] == '}' ? SIZE_MAX : std::strtoul(end + 1, nullptr, 10);
            rest.remove_prefix(rest.find('}') + 1);
        }
    }

    // Whether no byte could go on with a repetition and also begin what follows it.
    bool leaves_no_choice() const {
        for (auto link = links.begin(); link != links.end(); ++link) {
            if (link->least == link->most) continue;
            for (auto next = link + 1; next != links.end(); ++next) {
                for (int byte = 0; byte < 0x80; byte++)
                    if (link->takes[byte] && next->takes[byte]) return false;
                if (next->least > 0) break;
            }
        }
        return true;
    }
};
