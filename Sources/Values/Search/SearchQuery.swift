/// A value of PostgreSQL's full-text search type `tsquery`: a condition on the words of a document, such as
/// `'fat' & ( 'cat' | 'rat' )`. A column stores the query as text. This type parses that text into steps that search
/// functions can evaluate, and prints the steps in the canonical form (``text``).
package struct SearchQuery: Sendable {
    package struct Term: Sendable {
        package var word: [UInt8]
        package var isPrefix: Bool = false
        /// One bit for each weight (A to D) that the term matches. With 0, the term matches all weights.
        package var weights: Int = 0

        package init(_ word: [UInt8]) { self.word = word }
    }

    package enum Step: Sendable {
        case term(Term)
        case not, and, or
        case followed(distance: Int)

        fileprivate var priority: Int {
            switch self {
            case .or: 1
            case .and: 2
            case .followed: 3
            case .not: 4
            case .term: 5
            }
        }
    }

    /// The query in postfix order, so that deep nesting needs no recursion. A query may be empty.
    package let steps: [Step]

    /// The most steps of a query. The limit exists because printing and ranking take quadratic time.
    private static let stepsMax: Int = 2_000

    package init(_ steps: [Step]) throws(RowFailure) {
        guard steps.count <= Self.stepsMax else {
            throw RowFailure(.programLimitExceeded, "a tsquery has \(Self.stepsMax) words and operators at most")
        }
        self.steps = steps
    }

    package init(parsing text: some Sequence<UInt8>) throws(RowFailure) {
        var reader: SearchText = SearchText(text, type: "tsquery")
        // `waiting` is the stack of operators. A nil in it stands for an open bracket.
        var (steps, waiting, needsOperand): ([Step], [Step?], Bool) = ([], [], true)
        func flush(downTo priority: Int) {
            while case let last?? = waiting.last, last.priority >= priority {
                steps.append(last)
                waiting.removeLast()
            }
        }
        while reader.goesOn() {
            if needsOperand, reader.take("!") {
                waiting.append(.not)
            } else if needsOperand, reader.take("(") {
                waiting.append(nil)
            } else if needsOperand {
                steps.append(.term(try Self.term(&reader)))
                needsOperand = false
            } else if reader.take(")") {
                flush(downTo: 0)
                guard waiting.popLast() != nil else { throw reader.error }
            } else {
                let step: Step = try Self.connective(&reader)
                flush(downTo: step.priority)
                waiting.append(step)
                needsOperand = true
            }
        }
        flush(downTo: 0)
        guard waiting.isEmpty, !needsOperand || steps.isEmpty else { throw reader.error }
        try self.init(steps)
    }

    private static func term(_ reader: inout SearchText) throws(RowFailure) -> Term {
        var term: Term = Term(try reader.word(before: ":!&|()<"))
        guard reader.take(":") else { return term }
        while true {
            if reader.take("*") {
                term.isPrefix = true
            } else if let weight: Int = reader.weight() {
                term.weights |= 1 << weight
            } else {
                return term
            }
        }
    }

    private static func connective(_ reader: inout SearchText) throws(RowFailure) -> Step {
        if reader.take("&") { return .and }
        if reader.take("|") { return .or }
        guard reader.take("<"), let distance: Int = reader.take("-") ? 1 : reader.number(), reader.take(">"),
            distance <= SearchVector.Position.last + 1
        else { throw reader.error }
        return .followed(distance: distance)
    }

    /// Computes a value from the terms up. nil for the empty query.
    package func fold<Value>(
        term: (Term) -> Value, not: (Value) -> Value, pair: (Value, Step, Value) -> Value
    ) -> Value? {
        var values: [Value] = []
        for step in steps {
            switch step {
            case .term(let own): values.append(term(own))
            case .not: values.append(not(values.removeLast()))
            default:
                let right: Value = values.removeLast()
                values.append(pair(values.removeLast(), step, right))
            }
        }
        return values.last
    }

    package var text: [UInt8] {
        typealias Part = (text: [UInt8], priority: Int)
        func operand(_ part: Part, _ priority: Int) -> [UInt8] {
            part.priority < priority ? Array("( ".utf8) + part.text + Array(" )".utf8) : part.text
        }
        let whole: Part? = fold { term in
            var marks: [UInt8] = term.isPrefix ? [UInt8(ascii: "*")] : []
            for weight in [3, 2, 1, 0] where term.weights >> weight & 1 == 1 { marks.append(UInt8(0x44 - weight)) }
            if !marks.isEmpty { marks.insert(UInt8(ascii: ":"), at: 0) }
            return (SearchText.quoted(term.word) + marks, Step.term(term).priority)
        } not: { part in
            ([UInt8(ascii: "!")] + operand(part, Step.not.priority), Step.not.priority)
        } pair: { left, step, right in
            let (symbol, least): (String, Int) =
                switch step {
                case .followed(let distance): (distance == 1 ? " <-> " : " <\(distance)> ", step.priority + 1)
                case .and: (" & ", step.priority)
                default: (" | ", step.priority)
                }
            return (operand(left, step.priority) + Array(symbol.utf8) + operand(right, least), step.priority)
        }
        return whole?.text ?? []
    }
}
