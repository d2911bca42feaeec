/// Before full-text search can compare a text with a query, both must be reduced to the same normalized words. This
/// type is the *text search configuration* that does so, the `'english'` in `to_tsvector('english', body)`. It turns
/// ordinary text into documents (`tsvector`), and words, phrases or the input of a search box into queries (`tsquery`).
/// `english` stems words and drops stop words, and `simple` keeps all words.
package enum SearchLanguage: String, Sendable {
    case english, simple

    package init(named name: String) throws(RowFailure) {
        guard let found = SearchLanguage(rawValue: String(name.lowercased().trimmingPrefix("pg_catalog."))) else {
            throw RowFailure(
                .undefinedObject,
                "text search configuration \"\(name.prefix(100))\" does not exist; use english or simple")
        }
        self = found
    }

    /// Stop words are left out, but take a position.
    private func words(_ text: String) -> [(word: [UInt8], position: Int)] {
        zip(SearchTokens(text).all, 1...).compactMap { token, position in
            let stem: String? = self == .english && token.isWord ? EnglishStemmer.stem(token.text) : token.text
            return stem.map { (Array($0.utf8), min(position, SearchVector.Position.last)) }
        }
    }

    package func vector(_ text: String) -> SearchVector {
        SearchVector(words(text).map { ($0.word, [SearchVector.Position($0.position)]) })
    }

    /// Turns a term's text into query steps: its words, joined by AND or as a phrase. Each word inherits the term's
    /// weights and prefix flag.
    func steps(_ term: SearchQuery.Term, isPhrase: Bool) -> [SearchQuery.Step] {
        var (steps, own, last): ([SearchQuery.Step], SearchQuery.Term, Int?) = ([], term, nil)
        for (word, position) in words(String(decoding: term.word, as: UTF8.self)) {
            own.word = word
            steps.append(.term(own))
            if let last { steps.append(isPhrase ? .followed(distance: position - last) : .and) }
            last = position
        }
        return steps
    }

    /// Stems the terms of a query. A stop word is removed, and leaves a gap of its width in a phrase.
    func normalised(_ query: SearchQuery) throws(RowFailure) -> SearchQuery {
        // `before` and `behind` are the gaps that removed words leave. In a part without steps, both are the part's
        // whole width.
        typealias Part = (steps: [SearchQuery.Step], before: Int, behind: Int)
        let whole: Part? = query.fold { term in
            (steps(term, isPhrase: true), 0, 0)
        } not: { part in
            part.steps.isEmpty ? part : (part.steps + [.not], part.before, part.behind)
        } pair: { left, step, right in
            guard case .followed(let distance) = step else {
                if left.steps.isEmpty { return right }
                return right.steps.isEmpty ? left : (left.steps + right.steps + [step], 0, 0)
            }
            let gap: Int = min(left.behind + distance + right.before, SearchVector.Position.last + 1)
            let (before, behind): (Int, Int) = (
                left.steps.isEmpty ? gap : left.before, right.steps.isEmpty ? gap : right.behind
            )
            let link: [SearchQuery.Step] = left.steps.isEmpty || right.steps.isEmpty ? [] : [.followed(distance: gap)]
            return (left.steps + right.steps + link, before, behind)
        }
        return try SearchQuery(whole?.steps ?? [])
    }

    /// Reads what is typed into a search box: words, phrases in double quotes, `or`, and `-` for not.
    func query(ofSearchBox text: [UInt8]) throws(RowFailure) -> SearchQuery {
        func isBlank(_ byte: UInt8) -> Bool { byte <= 0x20 || "!&|()<:".utf8.contains(byte) }
        var (rest, negations): (ArraySlice<UInt8>, Int) = (text[...].drop(while: isBlank), 0)
        var choices: [[SearchQuery.Step]] = [[]]
        while let first: UInt8 = rest.first {
            let isQuoted: Bool = first == UInt8(ascii: "\"")
            let word: ArraySlice<UInt8> =
                first == UInt8(ascii: "-")
                ? rest.prefix(1)
                : rest.dropFirst(isQuoted ? 1 : 0).prefix { $0 != UInt8(ascii: "\"") && (isQuoted || !isBlank($0)) }
            rest = rest.dropFirst(word.count + (isQuoted ? 2 : 0)).drop(while: isBlank)
            let isFirst: Bool = choices[choices.count - 1].isEmpty
            if first == UInt8(ascii: "-") {
                negations += 1
            } else if !isQuoted, !isFirst, negations == 0, !rest.isEmpty, word.map({ $0 | 0x20 }) == Array("or".utf8) {
                choices.append([])
            } else {
                var own: [SearchQuery.Step] = [.term(SearchQuery.Term(Array(word)))]
                own += repeatElement(.not, count: exchange(&negations, with: 0))
                choices[choices.count - 1] += isFirst ? own : own + [.and]
            }
        }
        let others: [SearchQuery.Step] = choices.dropFirst().filter { !$0.isEmpty }.flatMap { $0 + [.or] }
        return try normalised(try SearchQuery(choices[0] + others))
    }
}
