internal import Dataflow
internal import NIOCore
internal import SQL
internal import Session

// The extended query protocol of PostgreSQL, which drivers use for prepared statements: Parse prepares a statement,
// Bind makes a *portal* of the statement and its arguments, and Execute runs the portal and sends its rows.

/// A prepared statement, with its types as messages need them.
final class Described {
    let statement: PreparedStatement
    let parameters: [WireType]
    /// The layout of the result. It is nil if the statement sends no rows, or if only a cursor knows their columns.
    let layout: RowLayout?

    init(_ statement: PreparedStatement) {
        self.statement = statement
        parameters = statement.parameters.map { WireType($0) }
        layout = statement.transfer == nil ? statement.columns.map { RowLayout($0) } : nil
    }
}

/// A statement with its arguments, or a declared cursor.
final class Portal {
    /// The statement and its arguments, or nil for a declared cursor.
    var source: (statement: Described, arguments: [Datum])?
    var formats: Formats = .all(isBinary: false)
    /// Set if the statement has run as a part of a ``WritePipeline``, and is not answered yet.
    var result: StatementResult?
    /// Set once the statement has run.
    var answer: Answer?
    /// The number of the part of a transaction with which the portal ends. It is nil once a held cursor has outlived
    /// that part.
    var scope: Int?
    var isHeld: Bool = false
    /// The share of the memory budget that pays for large arguments.
    var memory: MemoryBudget.Share?
}

/// Parse, Bind, Describe, Execute and Close.
extension Conversation {
    private static let describedMax: Int = 64
    private static let smallArgumentBytes: Int = 4096

    func parse(_ text: String, name: String, types: [UInt32]) async throws(SessionError) {
        if name.isEmpty { unnamedStatement = nil }
        try checkLogIn()
        let statement: PreparedStatement = try await session.prepare(text, parameterOIDs: types, name: name)
        if name.isEmpty { unnamedStatement = description(of: statement) }
        link.out.signal(.parseComplete)
    }

    func description(of statement: PreparedStatement) -> Described {
        if let known: Described = described[ObjectIdentifier(statement)] { return known }
        if described.count >= Self.describedMax { described = [:] }
        let made: Described = Described(statement)
        if statement.text.utf8.count <= Self.smallArgumentBytes { described[ObjectIdentifier(statement)] = made }
        return made
    }

    func statement(named name: String) async throws(SessionError) -> Described {
        guard name.isEmpty else {
            let known: Described = description(of: try await session.statement(named: name))
            // A driver remembers the columns of a named statement, and would misread Arrow's columns in their place.
            guard known.layout != nil, sendsArrow else { return known }
            throw SessionError(
                .statement, .featureNotSupported,
                "the result of a named prepared statement cannot be sent in Arrow's format",
                hint: "Turn off the driver's cache of prepared statements, or run RESET result_format.")
        }
        if let unnamedStatement { return unnamedStatement }
        throw SessionError(.statement, .invalidSQLStatementName, "unnamed prepared statement does not exist")
    }

    private func portal(named name: String) throws(SessionError) -> Portal {
        if let portal: Portal = name.isEmpty ? unnamedPortal : portals[name] { return portal }
        throw SessionError(.statement, .invalidCursorName, "portal \"\(name)\" does not exist")
    }

    func bind(_ message: FrontendMessage.Bind) async throws(SessionError) {
        if message.portal.isEmpty { unnamedPortal = nil }
        let portal: Portal = try portal(for: message, try await statement(named: message.statement))
        if message.portal.isEmpty { unnamedPortal = portal } else { try await keep(portal, as: message.portal) }
        link.out.signal(.bindComplete)
    }

    func portal(for message: FrontendMessage.Bind, _ known: Described) throws(SessionError) -> Portal {
        let (given, wanted): (Int, Int) = (message.values.count, known.parameters.count)
        if let count: Int = message.formats.count, count != given {
            throw .violation("bind message has \(count) parameter formats but \(given) parameters")
        }
        guard given == wanted else {
            throw .violation(
                "bind message supplies \(given) parameters, but prepared statement \"\(message.statement)\" requires \(wanted)"
            )
        }
        if let count: Int = message.resultFormats.count, let columns = known.layout?.columns.count, count != columns {
            throw .violation("bind message has \(count) result formats but query has \(columns) columns")
        }
        let portal: Portal = Portal()
        // The elements of an array take several times their size in the message.
        let bytes: Int = zip(message.values, known.parameters).reduce(0) {
            $0 + ($1.0?.readableBytes ?? 0) * ($1.1.type.element == nil ? 1 : 8) + MemoryLayout<Datum>.stride
        }
        if bytes > Self.smallArgumentBytes {
            let share: MemoryBudget.Share = memory.share(.buffers)
            guard share.set(bytes) else { throw SessionError(.overload, .outOfMemory, share.refusal("a portal")) }
            portal.memory = share
        }
        (portal.source, portal.formats) = ((known, try arguments(message, known.parameters)), message.resultFormats)
        return portal
    }

    func arguments(_ message: FrontendMessage.Bind, _ types: [WireType]) throws(SessionError) -> [Datum] {
        var arguments: [Datum] = []
        arguments.reserveCapacity(types.count)
        var growth = SeriesGrowth()
        for (index, type) in types.enumerated() {
            let read: Result<Datum, RowFailure>? = message.values[index]?.withUnsafeReadableBytes { bytes in
                Result { () throws(RowFailure) in try value(bytes, type, isBinary: message.formats.isBinary(index)) }
            }
            do throws(RowFailure) {
                let argument: Datum = try read?.get() ?? .null
                try growth.count(inputBytes: message.values[index]?.readableBytes ?? 0, decodedTo: argument)
                arguments.append(argument)
            } catch {
                var failure: SessionError = SessionError(error)
                let portal: String = message.portal.isEmpty ? "unnamed portal" : "portal \"\(message.portal)\""
                failure.context = "\(portal) parameter $\(index + 1)"
                throw failure
            }
        }
        return arguments
    }

    private func value(_ bytes: UnsafeRawBufferPointer, _ type: WireType, isBinary: Bool) throws(RowFailure) -> Datum {
        guard !isBinary else {
            var value: Datum = .null
            try BinaryFormat.read(bytes, as: type) { value = ValueBytes.datum(type.type, $0) }
            return value
        }
        if let failure: RowFailure = UTF8Check.failure(in: ValueBytes.text(bytes)) { throw failure }
        do throws(RowError) {
            return try style.parse(ValueBytes.text(bytes), as: type.type)
        } catch { throw RowFailure(error.code, error.message) }
    }

    func describe(_ name: String, isPortal: Bool) async throws(SessionError) {
        let layout: RowLayout?
        var formats: Formats = .all(isBinary: false)
        if isPortal {
            let portal: Portal = try portal(named: name)
            (layout, formats) = (self.layout(of: portal), portal.formats)
        } else {
            let known: Described = try await statement(named: name)
            link.out.parameterDescription(known.statement.parameters.map(\.oid))
            layout = self.layout(of: known)
        }
        if let layout { link.out.rowDescription(layout, formats) } else { link.out.signal(.noData) }
    }

    private func layout(of known: Described) -> RowLayout? {
        if known.layout != nil, sendsArrow { return RowLayout(Rows.arrowColumns) }
        guard case .fetch(let name, _, isMove: false)? = known.statement.transfer else { return known.layout }
        return portals[name]?.answer?.cursor.map { RowLayout($0.columns) }
    }

    private func layout(of portal: Portal) -> RowLayout? {
        portal.source.map { layout(of: $0.statement) } ?? portal.answer?.cursor.map { RowLayout($0.columns) }
    }

    func execute(portal name: String, limit: Int) async throws(SessionError) {
        let portal: Portal = try portal(named: name)
        if portal.source?.statement.statement.isEmpty == true { return link.out.signal(.emptyQuery) }
        try begin(portal.source?.statement.statement.text ?? "FETCH FROM \(name)")
        if portal.answer != nil {
            try await session.admitWork()
            guard portal.answer?.cursor?.hasFailed == false else {
                throw SessionError(.statement, .objectNotInPrerequisiteState, "portal \"\(name)\" cannot be run")
            }
        } else {
            try await run(portal)
        }
        guard let answer: Answer = portal.answer else { return }
        var count: Int = 0
        if let cursor: Cursor = answer.cursor {
            guard let layout: RowLayout = layout(of: portal),
                layout.columns.elementsEqual(cursor.columns, by: { $0.type == $1.type })
            else {
                throw SessionError(
                    .statement, .featureNotSupported, "the columns of this statement are known only when it runs",
                    hint: "Send it as a simple query.")
            }
            let sent: (count: Int, isSuspended: Bool) = try await send(
                answer, layout, portal.formats, limit: limit == 0 ? .max : limit)
            if sent.isSuspended { return link.out.signal(.portalSuspended) }
            count = sent.count
        }
        if subscription != nil { return }
        link.out.complete(answer.tag, rows: answer.showsCount ? count : nil)
    }

    /// Runs the portal's statement, unless it has run before. A failed run counts too.
    func run(_ portal: Portal) async throws(SessionError) {
        guard portal.answer == nil, let (known, arguments) = portal.source else { return }
        defer { portal.answer = portal.answer ?? Answer("") }
        let result: StatementResult =
            if let done: StatementResult = portal.result.take() { done } else {
                try await session.execute(known.statement, arguments: arguments)
            }
        portal.answer = try await answer(
            to: known.statement.statementText, result, known.statement.transfer, isAlone: true)
    }

    func close(_ name: String, isPortal: Bool) async {
        switch (isPortal, name.isEmpty) {
        case (true, true): unnamedPortal = nil
        case (true, false): portals[name] = nil
        case (false, true): unnamedStatement = nil
        case (false, false): await session.deallocate(name)
        }
        link.out.signal(.closeComplete)
    }
}
