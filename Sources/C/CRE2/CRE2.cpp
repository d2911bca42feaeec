// RE2 behind a C interface, with a cache of compiled patterns for each thread.
#include "CRE2.h"
#include "chain.h"

#include <re2/re2.h>

#include <cstring>
#include <list>
#include <memory>
#include <string>
#include <unordered_map>

struct dp_regex {
    RE2 re;
    // Parts of the pattern, by number. Only the thread that has the regex in its cache uses it.
    mutable std::unordered_map<int, std::unique_ptr<RE2>> parts;
    // Those who have got it and not released it. It may leave the cache before.
    mutable int users = 0;
    mutable bool is_cached = true;
    mutable uint64_t searches = 0;
    mutable std::unique_ptr<Chain> chain;
    mutable std::vector<re2::StringPiece> groups;
    dp_regex(const re2::StringPiece &pattern, const RE2::Options &options) : re(pattern, options) {}
};

namespace {

// Making a chain costs about as much as so many searches.
constexpr uint64_t kSearchesBeforeChain = 1000;

// The patterns of one thread, the last one used first.
struct Cache {
    struct Leave {
        void operator()(dp_regex *regex) const {
            regex->is_cached = false;
            if (regex->users == 0) delete regex;
        }
    };
    using Regex = std::unique_ptr<dp_regex, Leave>;
    struct Entry {
        std::string key;
        Regex regex;
    };
    std::list<Entry> entries;
    std::unordered_map<std::string, std::list<Entry>::iterator> places;
};

thread_local Cache cache;

RE2::Options settings(int options) {
    RE2::Options settings;
    settings.set_log_errors(false);
    settings.set_dot_nl(true);
    settings.set_max_mem(DP_REGEX_MEMORY_MAX);
    settings.set_case_sensitive((options & DP_REGEX_FOLD_CASE) == 0);
    settings.set_longest_match((options & DP_REGEX_LONGEST) != 0);
    return settings;
}

}  // namespace

const dp_regex *dp_regex_get(const char *pattern, size_t length, int options, int *error, char *message, size_t message_size) {
    std::string key(1, static_cast<char>(options));
    key.append(pattern, length);
    auto found = cache.places.find(key);
    if (found != cache.places.end()) {
        cache.entries.splice(cache.entries.begin(), cache.entries, found->second);
        found->second->regex->users++;
        return found->second->regex.get();
    }
    Cache::Regex regex(new dp_regex(re2::StringPiece(pattern, length), settings(options)));
    if (!regex->re.ok()) {
        *error = static_cast<int>(regex->re.error_code());
        std::strncpy(message, regex->re.error().c_str(), message_size);
        message[message_size - 1] = 0;
        return nullptr;
    }
    if (cache.entries.size() >= DP_REGEX_CACHE_MAX) {
        cache.places.erase(cache.entries.back().key);
        cache.entries.pop_back();
    }
    cache.entries.push_front({key, std::move(regex)});
    cache.places.emplace(std::move(key), cache.entries.begin());
    cache.entries.front().regex->users++;
    return cache.entries.front().regex.get();
}

void dp_regex_release(const dp_regex *regex) {
    if (--regex->users == 0 && !regex->is_cached) delete regex;
}

int dp_regex_groups(const dp_regex *regex) { return regex->re.NumberOfCapturingGroups(); }

int dp_regex_match(const dp_regex *regex, const char *text, size_t length, size_t from, int32_t *spans, int count) {
    if (++regex->searches == kSearchesBeforeChain) regex->chain = Chain::of(regex->re);
    if (regex->chain) {
        Chain::Outcome outcome = regex->chain->match(reinterpret_cast<const uint8_t *>(text), length, from, spans, count);
        if (outcome != Chain::declined) return outcome == Chain::found;
    }
    regex->groups.resize(size_t(count));
    re2::StringPiece *groups = regex->groups.data();
    // An empty text has no address.
    const char *base = text ? text : "";
    if (!regex->re.Match(re2::StringPiece(base, length), from, length, RE2::UNANCHORED, groups, count)) return 0;
    for (int i = 0; i < count; i++) {
        bool took_part = groups[i].data() != nullptr;
        spans[2 * i] = took_part ? static_cast<int32_t>(groups[i].data() - base) : -1;
        spans[2 * i + 1] = took_part ? spans[2 * i] + static_cast<int32_t>(groups[i].size()) : -1;
    }
    return 1;
}

ptrdiff_t dp_regex_reach(const dp_regex *regex, int part, const char *pattern, size_t pattern_length, int options, const char *text,
                         size_t length, size_t from, size_t to) {
    auto &compiled = regex->parts[part];
    if (!compiled) compiled = std::make_unique<RE2>(re2::StringPiece(pattern, pattern_length), settings(options));
    const char *base = text ? text : "";
    re2::StringPiece match;
    // RE2 sees the whole text, since word boundaries depend on what surrounds the part.
    if (!compiled->Match(re2::StringPiece(base, length), from, to, RE2::ANCHOR_START, &match, 1)) return -1;
    return match.data() + match.size() - base;
}
