internal import Binary
internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import HTTPTypes
internal import Hummingbird
internal import Lake
internal import Log
internal import NIOCore
internal import Session

/// Builds the HTTP response for a request that has run SQL. ``QueryRoutes`` adds the result of each statement. The body
/// has the rows of the last statement that gave rows, as JSON lines or in Arrow's format, or else one line for each
/// statement.
///
/// Headers tell the client how fresh the rows are: the *epoch* (the numbered step of the pipeline) that they show, the
/// tables that have stopped or are still loading, and a *token*. The token names a position in the log. A later request
/// can pass it as `after`, in order to see at least this state.
struct RowsAnswer: Sendable {
    private var rows: Rows?
    private var style: TextStyle = TextStyle.standard
    private var lines: [String] = []
    private var epoch: Epoch?
    /// The offsets in the log that the statements have read or written. `points` says the same in the short form from
    /// which the token is made.
    private var frontier: Frontier?
    private var points = Frontier()
    private var token: String?
    private var age: Duration?
    private var stoppedTables: Set<String> = []
    private var loadingTables: Set<String> = []
    /// The notice of the statement whose rows are sent.
    private var notice: String?

    private static let frontierHeader = HTTPField.Name("Dataprism-Frontier")
    private static let epochHeader = HTTPField.Name("Dataprism-Epoch")
    /// Names stopped tables. The rows show their last known state.
    private static let staleHeader = HTTPField.Name("Dataprism-Stale")
    /// During a recovery, this header has the seconds for which the rows have not advanced.
    private static let ageHeader = HTTPField.Name("Dataprism-Age")
    private static let loadingHeader = HTTPField.Name("Dataprism-Loading")
    /// Has the notice that comes with the rows, such as that a view lacks failed rows.
    private static let noticeHeader = HTTPField.Name("Dataprism-Notice")
    /// Names the columns, for clients that need them even without rows.
    private static let columnsHeader = HTTPField.Name("Dataprism-Columns")
    /// A longer header is left out, because clients have limits.
    private static let columnsHeaderMax = 4096

    mutating func add(_ result: StatementResult) {
        switch result.effect {
        case .created(let kind): lines.append("CREATE \(kind.statementName)")
        case .dropped(let names): lines.append("DROP " + names.joined(separator: ", "))
        case .inserted(let count): lines.append("INSERT 0 \(count)")
        case .wrote(let name, let count): lines.append("\(name) \(count)")
        case .session(let name): lines.append(name)
        case .skipped: break
        case .rows(let rows, let query): lines.append(query == .select ? "SELECT \(rows.count)" : query.rawValue)
        }
        rows = result.rows ?? rows
        if result.rows != nil {
            style = result.zone.map { TextStyle(zone: $0) } ?? .standard
            notice = result.notice
        }
        if let notice = result.notice { lines.append("NOTICE: " + notice) }
        if let epoch = result.epoch {
            self.epoch = epoch
            frontier = result.frontier
            points = Frontier(epoch: epoch)
        } else if let written = result.frontier {
            frontier = frontier?.merging(written) ?? written
            points = points.merging(result.point ?? written)
        }
        stoppedTables.formUnion(result.stoppedTables)
        loadingTables.formUnion(result.loadingTables)
    }

    /// Makes the token. Call this after the last result. If the request has the header `Dataprism-Frontier: offsets`,
    /// the token spells the offsets out.
    mutating func makeToken(for request: Request, _ runtime: NodeRuntime, timeout: Duration) async {
        if epoch != nil { age = runtime.ageOfRows }
        guard let frontier else { return }
        if Self.frontierHeader.flatMap({ request.headers[$0] }) != "offsets" {
            token = await runtime.token(covering: points, timeout: timeout)
        } else {
            token = frontier.token
        }
    }

    /// Sends rows as fast as the client takes them, until `deadline`.
    func response(to request: Request, until deadline: ContinuousClock.Instant?, _ channel: any Channel)
        throws(SessionError) -> Response
    {
        var headers: HTTPFields = [.contentType: "application/x-ndjson"]
        if let epoch, let name = Self.epochHeader { headers[name] = epoch.description }
        if let age, let name = Self.ageHeader { headers[name] = "\((age / .milliseconds(1)).rounded(.up) / 1_000)" }
        if let token, let name = Self.frontierHeader { headers[name] = token }
        if !stoppedTables.isEmpty, let name = Self.staleHeader {
            headers[name] = stoppedTables.sorted().map(Self.headerText).joined(separator: ",")
        }
        if !loadingTables.isEmpty, let name = Self.loadingHeader {
            headers[name] = loadingTables.sorted().map(Self.headerText).joined(separator: ",")
        }
        guard let given: Rows = rows, !given.columns.isEmpty else {
            let text = lines.map { JSON.object([("result", JSON($0))]).text + "\n" }.joined()
            return Response(status: .ok, headers: headers, body: ResponseBody(byteBuffer: ByteBuffer(string: text)))
        }
        let names = given.columns.map(\.name)
        let isArrow: Bool = request.headers[.accept].map(ArrowStreamWriter.isNamed) == true
        let rows: Rows = isArrow ? try arrow(of: given) : given
        if isArrow { headers[.contentType] = ArrowStreamWriter.mediaType }
        @Sendable func bytes(of batch: Delta) -> [UInt8] {
            isArrow ? batch.columns[0].withRaw(0) { Array($0) } : self.text(batch, names)
        }
        let columns = names.map(Self.headerText).joined(separator: ",")
        if columns.utf8.count <= Self.columnsHeaderMax, let name = Self.columnsHeader { headers[name] = columns }
        if let notice, let name = Self.noticeHeader { headers[name] = Self.headerText(String(notice.prefix(500))) }
        // At most one row is sent as a whole body, which takes one write instead of three.
        if rows.count <= 1, deadline == nil, !rows.isStream {
            var buffer = ByteBuffer()
            while let batch = rows.next() { buffer.writeBytes(bytes(of: batch)) }
            return Response(status: .ok, headers: headers, body: ResponseBody(byteBuffer: buffer))
        }
        let body = ResponseBody { writer in
            // Rows that were sent cannot be taken back. So the connection ends in the middle of the answer, and the
            // client notices.
            let end = deadline.map { deadline in
                channel.eventLoop.scheduleTask(in: TimeAmount(deadline - .now)) { channel.close(promise: nil) }
            }
            defer { end?.cancel() }
            while let batch = try await rows.pull() {
                try await writer.write(ByteBuffer(bytes: bytes(of: batch)))
            }
            try await writer.finish(nil)
        }
        return Response(status: .ok, headers: headers, body: body)
    }

    private func arrow(of rows: Rows) throws(SessionError) -> Rows {
        do { return try rows.asArrow(style: style) } catch {
            var error: SessionError = error
            error.hint = "The request's statements have run, so do not repeat its writes. " + (error.hint ?? "")
            throw error
        }
    }

    private func text(_ batch: Delta, _ names: [String]) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(batch.count * names.count * 24)
        style.apply {
            for row in 0..<batch.count {
                JSONFormat.appendRow(names, batch.columns, row: row, to: &bytes)
                bytes.append(0x0A)
            }
        }
        return bytes
    }

    /// A name in a form that a header may hold: commas and everything but printable ASCII are percent-encoded.
    private static func headerText(_ name: String) -> String {
        PercentEncoding.encode(name, keeping: ##"!"#$&'()*+-./:;<=>?@[\]^_`{|}~"##)
    }
}
