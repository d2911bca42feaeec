internal import Dataflow

// Parses the statements that move rows between the client and the server: the cursor statements DECLARE, FETCH, MOVE
// and CLOSE, and COPY. PostgreSQL's parser cannot read them, because they may contain one of Dataprism's own
// statements, such as SUBSCRIBE.

extension StatementParser {
    private static let queryWords: [String] = ["SELECT", "WITH", "VALUES", "TABLE", "(", "SUBSCRIBE"]

    /// Reads what surrounds the query, and leaves the query itself to ``statement(_:)``.
    mutating func transfer(
        _ own: [any CustomStatement.Type]
    ) throws(Failure) -> (transfer: Transfer?, syntax: StatementSyntax) {
        func begins(_ word: String) -> Bool { rest.first?.isWord(word, in: text) == true }
        let isMove: Bool = begins("move")
        if begins("copy") { return try copy(own) }
        if begins("declare") { return (try declaration(), try statement(own)) }
        guard isMove || begins("fetch") || begins("close") else { return (nil, try statement(own)) }
        let transfer: Transfer
        if take("CLOSE") {
            transfer = .close(take("ALL") ? nil : try identifier())
        } else {
            rest.removeFirst()
            let direction: FetchDirection = rest.count > 1 ? try direction() : .rows(1)
            _ = take("FROM") || take("IN")
            transfer = .fetch(try identifier(), direction, isMove: isMove)
        }
        guard isAtEnd else { throw unexpected() }
        return (transfer, .session(.transfer))
    }

    // MARK: Cursors

    private mutating func declaration() throws(Failure) -> Transfer {
        rest.removeFirst()
        let name: String = try identifier()
        var options: CursorOptions = CursorOptions()
        var neverScrolls: Bool = false
        while !take("CURSOR") {
            if take("BINARY") {
                options.isBinary = true
            } else if take("SCROLL") {
                options.scrolls = true
            } else if take("NO SCROLL") {
                neverScrolls = true
            } else if !take("INSENSITIVE"), !take("ASENSITIVE") {
                throw unexpected()
            }
        }
        if options.scrolls, neverScrolls {
            throw Failure(.invalidCursorDefinition, "cannot specify both SCROLL and NO SCROLL")
        }
        options.isHeld = !take("WITHOUT HOLD") && take("WITH HOLD")
        try expect("FOR")
        guard Self.queryWords.contains(where: sees) else { throw unexpected() }
        return .declare(name, options)
    }

    private mutating func direction() throws(Failure) -> FetchDirection {
        if take("NEXT") { return .rows(1) }
        if take("PRIOR") { return .rows(-1) }
        if take("FIRST") { return .absolute(1) }
        if take("LAST") { return .absolute(-1) }
        if take("ABSOLUTE") { return .absolute(try signedCount()) }
        if take("RELATIVE") { return .relative(try signedCount()) }
        let sign: Int = !take("FORWARD") && take("BACKWARD") ? -1 : 1
        if take("ALL") { return .rows(sign * .max) }
        return .rows(sign * (rest.count > 1 && !sees("FROM") && !sees("IN") ? try signedCount() : 1))
    }

    private mutating func signedCount() throws(Failure) -> Int {
        _ = take("+")
        return Int(try integer(in: -Int64(Int32.max)...Int64(Int32.max)))
    }

    // MARK: COPY

    private mutating func copy(
        _ own: [any CustomStatement.Type]
    ) throws(Failure) -> (transfer: Transfer?, syntax: StatementSyntax) {
        rest.removeFirst()
        if sees("(") {
            var query: StatementParser = self
            let count: Int = try bracketCount()
            query.rest = rest.prefix(count - 1).dropFirst()
            rest = rest.dropFirst(count - 1)
            guard (Self.queryWords + ["INSERT", "UPDATE", "DELETE"]).contains(where: query.sees) else {
                throw query.unexpected()
            }
            try expect(") TO")
            return (.copyOut(try copyOptions(isIn: false, [])), try query.statement(own))
        }
        let early: [CopyOption] = take("BINARY") ? [CopyOption(name: "format", words: ["binary"], location: 0)] : []
        var source: StatementParser = self
        let table: NameSyntax = try name()
        let nameCount: Int = source.rest.count - rest.count
        var columns: [String] = []
        if take("(") {
            columns = try identifiers()
            try expect(")")
        }
        var seen: Set<String> = []
        if let twice: String = columns.first(where: { !seen.insert($0).inserted }) {
            throw Failure(.duplicateColumn, "column \"\(twice)\" specified more than once")
        }
        if take("FROM") {
            return (.copyIn(table, columns: columns, try copyOptions(isIn: true, early)), .session(.transfer))
        }
        try expect("TO")
        let options: CopyOptions = try copyOptions(isIn: false, early)
        let list: String = columns.map { "\"" + $0.flatMap { $0 == "\"" ? [$0, $0] : [$0] } + "\"" }
            .joined(separator: ", ")
        let query: QuerySyntax = try source.postgres(nameCount, after: "SELECT \(list.isEmpty ? "*" : list) FROM") {
            reader, node throws(Failure) in try reader.query(node)
        }
        return (.copyOut(options), .query(query))
    }

    private mutating func identifiers() throws(Failure) -> [String] {
        var names: [String] = []
        repeat { names.append(try identifier()) } while take(",")
        return names
    }

    /// Reads all that follows FROM or TO.
    private mutating func copyOptions(isIn: Bool, _ early: [CopyOption]) throws(Failure) -> CopyOptions {
        if sees("PROGRAM") || rest.first?.isString == true {
            throw .unsupported(
                "COPY with a \(sees("PROGRAM") ? "program" : "file") of the server", at: location,
                hint: "Use STDIN or STDOUT. psql's \\copy reads and writes the client's files.")
        }
        guard take("STDIN") || take("STDOUT") else { throw unexpected() }
        var given: [CopyOption] = early
        if take("USING DELIMITERS") || take("DELIMITERS") {
            given.append(CopyOption(name: "delimiter", words: [try string()], location: location))
        }
        _ = take("WITH")
        if take("(") {
            repeat { given.append(try copyOption()) } while take(",")
            try expect(")")
        } else {
            while !isAtEnd, !sees("WHERE") { given.append(try bareCopyOption()) }
        }
        if sees("WHERE") {
            throw .unsupported("COPY with WHERE", at: location, hint: "Copy all rows, and filter them in a view.")
        }
        guard isAtEnd else { throw unexpected() }
        return try CopyOptions(given, isIn: isIn)
    }

    private mutating func copyOption() throws(Failure) -> CopyOption {
        let location: Int = location
        var option: CopyOption = CopyOption(name: try identifier(allowsKeywords: true), words: [], location: location)
        if take("(") {
            option.words = try identifiers()
            try expect(")")
        } else if take("*") {
            option.isStar = true
        } else if rest.first?.isString == true {
            option.words = [try string()]
        } else if case .number? = rest.first?.kind {
            option.words = [String(decoding: text[rest.removeFirst().range], as: UTF8.self)]
        } else if !sees(","), !sees(")") {
            option.words = [try identifier(allowsKeywords: true)]
        }
        return option
    }

    /// An option in the form without brackets.
    private mutating func bareCopyOption() throws(Failure) -> CopyOption {
        let location: Int = location
        for word in ["binary", "csv"] where take(word) {
            return CopyOption(name: "format", words: [word], location: location)
        }
        for word in ["header", "freeze"] where take(word) {
            return CopyOption(name: word, words: [], location: location)
        }
        for word in ["delimiter", "null", "quote", "escape", "encoding"] where take(word) {
            _ = take("AS")
            return CopyOption(name: word, words: [try string()], location: location)
        }
        if take("FORCE QUOTE *") { return CopyOption(name: "force_quote", words: [], location: location, isStar: true) }
        for words in ["force quote", "force not null", "force null"] where take(words) {
            let name: String = words.split(separator: " ").joined(separator: "_")
            return CopyOption(name: name, words: try identifiers(), location: location)
        }
        throw unexpected()
    }
}

/// An option as it was written.
private struct CopyOption {
    let name: String
    var words: [String]
    let location: Int
    var isStar: Bool = false

    func word() throws(Failure) -> String {
        guard words.count == 1 else { throw Failure(.syntaxError, "\(name) requires a parameter", at: location) }
        return words[0]
    }

    func byte() throws(Failure) -> UInt8 {
        let bytes: [UInt8] = Array(try word().utf8)
        guard bytes.count == 1 else {
            throw Failure(.featureNotSupported, "COPY \(name) must be a single one-byte character")
        }
        return bytes[0]
    }

    func isOn() throws(Failure) -> Bool {
        let word: String = words.first?.lowercased() ?? "true"
        guard ["true", "on", "1", "false", "off", "0"].contains(word) else {
            throw Failure(.syntaxError, "\(name) requires a Boolean value" + (name == "header" ? " or \"match\"" : ""))
        }
        return ["true", "on", "1"].contains(word)
    }
}

extension CopyOptions {
    fileprivate init(_ given: [CopyOption], isIn: Bool) throws(Failure) {
        self.init()
        var names: Set<String> = []
        if let twice: CopyOption = given.first(where: { !names.insert($0.name).inserted }) {
            throw Failure(.syntaxError, "conflicting or redundant options", at: twice.location)
        }
        if let option: CopyOption = given.first(where: { $0.name == "format" }) {
            let word: String = try option.word()
            guard let known: Format = Format(rawValue: word) else {
                throw Failure(.invalidParameterValue, "COPY format \"\(word)\" not recognized", at: option.location)
            }
            format = known
        }
        if format == .csv { (delimiter, null) = (UInt8(ascii: ","), []) }
        for option in given { try take(option) }
        if !names.contains("escape") { escape = quote }
        for name in ["delimiter", "null"] where format == .binary && names.contains(name) {
            throw Failure(.syntaxError, "cannot specify \(name.uppercased()) in BINARY mode")
        }
        for name in ["quote", "escape", "force_quote", "force_not_null", "force_null"] where names.contains(name) {
            let words: String = name.split(separator: "_").joined(separator: " ")
            guard format == .csv else {
                throw Failure(.featureNotSupported, "COPY \(words) available only in CSV mode")
            }
            if name.hasPrefix("force"), isIn == (name == "force_quote") {
                throw Failure(.featureNotSupported, "COPY \(words) only available using COPY \(isIn ? "TO" : "FROM")")
            }
        }
        try check(isIn: isIn)
    }

    private mutating func take(_ option: CopyOption) throws(Failure) {
        switch option.name {
        case "format": break
        case "freeze": _ = try option.isOn()
        case "delimiter": delimiter = try option.byte()
        case "null": null = Array(try option.word().utf8)
        case "quote": quote = try option.byte()
        case "escape": escape = try option.byte()
        case "header":
            header = option.words.first?.lowercased() == "match" ? .matching : try option.isOn() ? .present : .absent
        case "force_quote" where option.isStar: quotesAll = true
        case "force_quote" where !option.words.isEmpty: forceQuote = option.words
        case "force_not_null" where !option.words.isEmpty: forceNotNull = option.words
        case "force_null" where !option.words.isEmpty: forceNull = option.words
        case "force_quote", "force_not_null", "force_null":
            throw Failure(
                .invalidParameterValue, "argument to option \"\(option.name)\" must be a list of column names",
                at: option.location)
        case "encoding":
            let name: String = try option.word()
            guard ["utf8", "utf-8", "unicode"].contains(name.lowercased()) else {
                throw .unsupported("the encoding \"\(name)\"", at: option.location, hint: "Convert the data to UTF8.")
            }
        default: throw Failure(.syntaxError, "option \"\(option.name)\" not recognized", at: option.location)
        }
    }

    private func check(isIn: Bool) throws(Failure) {
        func refuse(_ code: SQLState, _ message: String, if isWrong: Bool) throws(Failure) {
            if isWrong { throw Failure(code, message) }
        }
        let (invalid, unsupported): (SQLState, SQLState) = (.invalidParameterValue, .featureNotSupported)
        try refuse(unsupported, "cannot specify HEADER in BINARY mode", if: format == .binary && header != .absent)
        try refuse(unsupported, "cannot use \"match\" with HEADER in COPY TO", if: header == .matching && !isIn)
        try refuse(
            invalid, "COPY delimiter cannot be newline or carriage return", if: delimiter == 10 || delimiter == 13)
        try refuse(
            invalid, "COPY null representation cannot use newline or carriage return",
            if: null.contains(10) || null.contains(13))
        try refuse(
            invalid, "COPY delimiter cannot be \"\(Unicode.Scalar(delimiter))\"",
            if: format == .text && "\\.abcdefghijklmnopqrstuvwxyz0123456789".utf8.contains(delimiter))
        try refuse(invalid, "COPY delimiter and quote must be different", if: format == .csv && delimiter == quote)
        try refuse(
            unsupported, "COPY delimiter must not appear in the NULL specification", if: null.contains(delimiter))
        try refuse(
            unsupported, "CSV quote character must not appear in the NULL specification",
            if: format == .csv && null.contains(quote))
    }
}
