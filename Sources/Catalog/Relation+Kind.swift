// The kinds of relation that the catalog holds, and the properties that follow from a relation's kind. Everything with
// a name is a `Relation`, even a function, an enum or a sequence, so that all kinds share owners, dependencies and
// versions.

extension Relation {
    /// The kind of a relation. See `docs/decisions/0104-catalog-items.md`.
    package indirect enum Kind: Hashable, Sendable {
        case table(TableSchema)
        case alert(Alert, states: TableSchema)
        case recordedFunction(RecordedFunction, answers: TableSchema)
        case materializedView
        /// A materialized view whose rows are the violations of an expectation.
        case expectation(Expectation)
        case sink
        case view
        /// A function in SQL.
        case function(FunctionHead)
        /// An enum. Its one column has the type.
        case type
        /// A sequence. Its only column is numbered as an identity column is. An owned sequence is dropped with the
        /// table that uses it.
        case sequence(isOwned: Bool)

        /// The word for this kind in statements and messages.
        package var word: String {
            switch self {
            case .table: "table"
            case .alert: "alert"
            case .recordedFunction, .function: "function"
            case .materializedView: "materialized view"
            case .expectation: "expectation"
            case .sink: "sink"
            case .view: "view"
            case .type: "type"
            case .sequence: "sequence"
            }
        }
    }

    /// How the relation reads its topic. nil if it has no topic.
    package var schema: TableSchema? {
        switch kind {
        case .table(let schema), .alert(_, let schema), .recordedFunction(_, let schema): schema
        case .materializedView, .expectation, .sink, .view, .function, .type, .sequence: nil
        }
    }

    package mutating func set(schema: TableSchema) {
        switch kind {
        case .table: kind = .table(schema)
        case .alert(let alert, _): kind = .alert(alert, states: schema)
        case .recordedFunction(let function, _): kind = .recordedFunction(function, answers: schema)
        case .materializedView, .expectation, .sink, .view, .function, .type, .sequence:
            preconditionFailure("a \(kind.word) has no topic")
        }
    }

    /// Whether the relation keeps the rows of a query, so that other queries can scan them.
    package var isQueryable: Bool {
        switch kind {
        case .materializedView, .expectation: true
        case .table, .alert, .recordedFunction, .sink, .view, .function, .type, .sequence: false
        }
    }

    /// Whether the relation has no operators, and is bound anew wherever it is named.
    package var isInlined: Bool {
        switch kind {
        case .view, .function, .type, .sequence: true
        case .table, .alert, .recordedFunction, .materializedView, .expectation, .sink: false
        }
    }

    /// Whether the relation has no rows, and everybody may use it.
    package var isDefinition: Bool {
        switch kind {
        case .function, .type: true
        case .table, .alert, .recordedFunction, .materializedView, .expectation, .sink, .view, .sequence: false
        }
    }

    /// Whether the relation follows the changes of its inputs.
    package var isMaintained: Bool { isQueryable || kind == .sink }
    package var isSequence: Bool { if case .sequence = kind { true } else { false } }
    package var isOwnedSequence: Bool { kind == .sequence(isOwned: true) }
    package var enumType: EnumType? { kind == .type ? columns[0].modifier?.enumType : nil }
    package var function: FunctionHead? { if case .function(let head) = kind { head } else { nil } }
    package var expectation: Expectation? { if case .expectation(let own) = kind { own } else { nil } }
    package var alert: Alert? { if case .alert(let own, _) = kind { own } else { nil } }
    package var recorded: RecordedFunction? { if case .recordedFunction(let own, _) = kind { own } else { nil } }
}
