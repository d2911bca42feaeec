/// Reduces English words to their stems, so that a full-text search for "run" also finds "running". ``SearchLanguage``
/// calls it for each word. It implements Porter's second algorithm in the form that PostgreSQL 15 has. The stored rows
/// of users' views depend on the stems, so the results must never change.
struct EnglishStemmer {
    private var word: [Unicode.Scalar]
    /// Where the algorithm's regions R1 and R2 begin.
    private var first: Int = 0
    private var second: Int = 0

    /// The stem of a word in lower case. nil for a stop word.
    static func stem(_ text: String) -> String? {
        if stopWords.contains(text[...]) { return nil }
        if let known: String = irregular[text] { return known }
        var stemmer: EnglishStemmer = EnglishStemmer(word: Array(text.unicodeScalars))
        guard stemmer.word.count > 2 else { return text }
        stemmer.findRegions()
        stemmer.dropPlural()
        if !whole.contains(where: { $0.unicodeScalars.elementsEqual(stemmer.word) }) {
            stemmer.dropParticiple()
            stemmer.dropSuffixes()
        }
        return String(String.UnicodeScalarView(stemmer.word.map { $0 == "Y" ? "y" : $0 }))
    }

    private func has(_ letters: String, at place: Int) -> Bool {
        place >= 0 && letters.unicodeScalars.contains(word[place])
    }

    private func isVowel(_ place: Int) -> Bool { has("aeiouy", at: place) }

    private func ends(_ suffix: String) -> Bool { word.reversed().starts(with: suffix.unicodeScalars.reversed()) }

    private func hasShortSyllable(before end: Int) -> Bool {
        end >= 2 && isVowel(end - 2) && !isVowel(end - 1)
            && (end == 2 || !isVowel(end - 3) && !has("wxY", at: end - 1))
    }

    private mutating func findRegions() {
        // Mark each y that counts as a consonant as Y.
        for place in word.indices where word[place] == "y" && (place == 0 || isVowel(place - 1)) { word[place] = "Y" }
        func region(from start: Int) -> Int {
            word.indices.dropFirst(start + 1).first { isVowel($0 - 1) && !isVowel($0) }.map { $0 + 1 } ?? word.count
        }
        first = ["gener", "commun", "arsen"].first { word.starts(with: $0.unicodeScalars) }?.count ?? region(from: 0)
        second = region(from: first)
    }

    private mutating func dropPlural() {
        if ends("sses") {
            word.removeLast(2)
        } else if ends("ied") || ends("ies") {
            word.removeLast(word.count > 4 ? 2 : 1)
        } else if ends("s"), !ends("us"), !ends("ss"), word.indices.dropLast(2).contains(where: isVowel) {
            word.removeLast()
        }
    }

    private mutating func dropParticiple() {
        guard let suffix: String = ["eedly", "ingly", "edly", "eed", "ing", "ed"].first(where: ends) else { return }
        let start: Int = word.count - suffix.count
        if suffix.hasPrefix("ee") {
            if start >= first { word.removeLast(suffix.count - 2) }
            return
        }
        guard (0..<start).contains(where: isVowel) else { return }
        word.removeLast(suffix.count)
        if start > 1, word[start - 1] == word[start - 2], has("bdfgmnprt", at: start - 1) {
            word.removeLast()
        } else if ["at", "bl", "iz"].contains(where: ends) || start == first && hasShortSyllable(before: start) {
            word.append("e")
        }
    }

    private mutating func dropSuffixes() {
        if word.count > 2, has("yY", at: word.count - 1), !isVowel(word.count - 2) { word[word.count - 1] = "i" }
        for (round, rules) in Self.rounds.enumerated() {
            guard let (suffix, rest) = rules.first(where: { ends($0.suffix) }) else { continue }
            let start: Int = word.count - suffix.count
            guard start >= (round == 2 || suffix == "ative" ? second : first),
                Self.lettersBefore[suffix].map({ has($0, at: start - 1) }) != false
            else { continue }
            word.replaceSubrange(start..., with: rest.unicodeScalars)
        }
        let last: Int = word.count - 1
        let isSilent: Bool = ends("e") && (last >= second || last >= first && !hasShortSyllable(before: last))
        if isSilent || ends("ll") && last >= second { word.removeLast() }
    }

    /// In each round, only the longest suffix that fits is tried.
    private static let rounds: [[(suffix: String, rest: String)]] = [
        """
        abli:able alism:al aliti:al alli:al anci:ance ation:ate ational:ate ator:ate biliti:ble bli:ble enci:ence entli:ent
        fulli:ful fulness:ful iveness:ive iviti:ive ization:ize izer:ize lessli:less li ogi:og ousli:ous ousness:ous tional:tion
        """,
        "alize:al ational:ate ative ful ical:ic icate:ic iciti:ic ness tional:tion",
        "able al ance ant ate ement ence ent er ible ic ion ism iti ive ize ment ous",
    ].map { pairs($0).sorted { $0.0.count > $1.0.count } }

    private static let lettersBefore: [String: String] = ["li": "cdeghkmnrt", "ogi": "l", "ion": "st"]

    private static let irregular: [String: String] = Dictionary(
        uniqueKeysWithValues: pairs(
            """
            andes:andes atlas:atlas bias:bias cosmos:cosmos dying:die early:earli gently:gentl howe:howe idly:idl lying:lie
            news:news singly:singl skies:sky skis:ski sky:sky tying:tie ugly:ugli
            """))

    private static let whole: [String] = [
        "canning", "earring", "exceed", "herring", "inning", "outing", "proceed", "succeed",
    ]

    private static let stopWords: Set<Substring> = Set(
        """
        a about above after again against all am an and any are as at be because been before being below between both but by
        can did do does doing don down during each few for from further had has have having he her here hers herself him
        himself his how i if in into is it its itself just me more most my myself no nor not now of off on once only or other
        our ours ourselves out over own s same she should so some such t than that the their theirs them themselves then there
        these they this those through to too under until up very was we were what when where which while who whom why will
        with you your yours yourself yourselves
        """.split(whereSeparator: \.isWhitespace))

    private static func pairs(_ list: String) -> [(String, String)] {
        list.split(whereSeparator: \.isWhitespace).map { pair in
            (String(pair.prefix { $0 != ":" }), String(pair.drop { $0 != ":" }.dropFirst()))
        }
    }
}
