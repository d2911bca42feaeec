internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Log
internal import SQL
internal import Session

/// The standard output of `dataprism dev` and `dataprism node`: the progress of the start, and then the throughput,
/// refused records and stopped sources. On a terminal it redraws one screen each second, which also has the views and
/// sample rows. Otherwise it prints lines of text or JSON.
struct NodeDisplay: Sendable {
    let json: Bool
    let settings: NodeSettings
    /// The outcome of the last change of a watched file, as lines.
    private let updates: Mutexed<[String]> = Mutexed([])
    /// Whether `dev --watch` runs. The output then also names the views that have dead letters, which requires asking
    /// each view.
    var isWatching: Bool = false
    private let isTerminal: Bool
    /// The port, once it is known.
    private var port: Int
    /// The URL for PostgreSQL's clients, once it is known.
    private var postgres: String?
    /// The first refused record of each table that has one.
    private var firstRefusals: [String: Refusal.First] = [:]
    /// The last line printed about each table and source.
    private var told: [String: String] = [:]
    private var failingViews: Set<String> = []
    private var url: String {
        "\(settings.scheme)://\(settings.host.contains(":") ? "[\(settings.host)]" : settings.host):\(port)"
    }

    init(json: Bool, settings: NodeSettings) {
        self.json = json
        self.settings = settings
        port = settings.port
        isTerminal = isatty(STDOUT_FILENO) == 1 && !json && ProcessInfo.processInfo.environment["TERM"] != "dumb"
    }

    func announce(_ event: String, _ message: String) {
        updates.with { $0 = message.split(separator: "\n").map(String.init) }
        if json { print(json: ["event": JSON(event), "message": JSON(message)]) } else { print(message) }
        fflush(nil)
    }

    /// Shows the replay's progress until the node is ready.
    func waitUntilReady(_ runtime: NodeRuntime) async throws {
        var shown = false
        while true {
            if await runtime.waitUntilReady(atMost: .milliseconds(100)) { break }
            try Task.checkCancellation()
            let status = await runtime.status()
            if status.phase == .stopped { throw CancellationError() }
            if await runtime.pluginPause != nil { break }
            guard status.replay.total > 0 else { continue }
            if isTerminal {
                Swift.print(
                    "\r\u{1B}[2K" + Display.bar("replaying the log", status.replay.done, status.replay.total),
                    terminator: "")
                fflush(nil)
                shown = true
            } else if json {
                print(json: ["event": "replay", "done": JSON(status.replay.done), "total": JSON(status.replay.total)])
                try await Task.sleep(for: .seconds(1))
            }
        }
        if shown { Swift.print("\r\u{1B}[2K", terminator: "") }
    }

    /// Shows the node until it is stopped.
    mutating func run(_ assembly: NodeAssembly) async throws {
        port = try await assembly.listening()
        postgres = assembly.postgresAddress.with { $0 }.map { "postgresql://dataprism@\($0)/dataprism" }
        let event = await assembly.runtime.pluginPause != nil || settings.isSafe ? "paused" : "ready"
        if json {
            print(json: ["event": JSON(event), "http": JSON(url), "postgres": JSON(postgres), "pid": JSON(getpid())])
        } else if !isTerminal {
            print("\(event): \(url) (pid \(getpid()))" + (postgres.map { ", \($0)" } ?? "") + ", console at \(url)/")
        }
        var round = 0
        while !Task.isCancelled {
            if isTerminal {
                let picture = await picture(assembly, round)
                Swift.print("\u{1B}[H\u{1B}[J" + picture.joined(separator: "\n"))
            } else if isWatching || round < Self.pace || round % Self.pace == 0 {
                await tell(assembly, isDue: round > 0 && round % Self.pace == 0)
            }
            fflush(nil)
            round += 1
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// The cached number of views, and the version of the catalog for which they were counted.
    var views: (version: Int64?, count: Int) = (nil, 0)

    /// Seconds between the status lines of a node without a terminal.
    private static let pace = 10

    /// Prints refused records, sources that wait or have stopped, and notes about records. If `isDue`, it also prints
    /// the node's status.
    private mutating func tell(_ assembly: NodeAssembly, isDue: Bool) async {
        let status = isWatching ? await assembly.runtime.status() : await assembly.runtime.briefNodeStatus()
        if isWatching, !json {
            let failing: [String: String] = Self.failures(status, await assembly.runtime.catalog().0)
            for (name, line) in failing.sorted(by: <) where !failingViews.contains(name) {
                print(TableText.printable(line))
            }
            failingViews = Set(failing.keys)
        }
        for refusal in await Refusal.all(status, assembly.sessions, known: &firstRefusals).map(\.withoutValues) {
            let before = told[refusal.table]
            guard before == nil || isDue && before != refusal.summary else { continue }
            told[refusal.table] = refusal.summary
            if json {
                print(json: ["event": "refused"] + refusal.json)
            } else {
                let lines = [refusal.summary] + (before == nil ? refusal.details : [])
                for line in lines { print(TableText.printable(line)) }
            }
        }
        for (name, trouble) in Self.troubles(status) where told["source " + name] != trouble {
            told["source " + name] = trouble
            if json {
                print(json: ["event": "source", "source": JSON(name), "message": JSON(trouble)])
            } else {
                print(TableText.printable(trouble))
            }
        }
        // With `--json`, the notes are not printed, because the node's status has them.
        for notes in status.inputNotes where !json && told["notes " + notes.table] != notes.key {
            told["notes " + notes.table] = notes.key
            for line in notes.lines { print(line) }
        }
        guard isDue else { return }
        if json {
            print(json: [
                "event": "status", "epoch": JSON(status.committedEpoch),
                "records_per_second": .number(status.recordsPerSecond),
            ])
        } else {
            let (catalog, version) = await assembly.runtime.catalog()
            if views.version != version { views = (version, catalog.listed.count(where: \.isQueryable)) }
            print(
                "epoch \(status.committedEpoch), \(Display.count(Int64(status.recordsPerSecond))) records/s, \(views.count) views"
            )
        }
    }

    /// A line for each view that lacks rows because of errors.
    private static func failures(_ status: PipelineStatus, _ catalog: Catalog) -> [String: String] {
        catalog.listed.filter(\.isQueryable).reduce(into: [:]) { lines, view in
            lines[view.name] = Display.failure(of: view.name, rows: status.backlogs?[view.name]?.rows ?? 0)
        }
    }

    /// Sources that do not make progress, with the reason.
    private static func troubles(_ status: PipelineStatus) -> [(name: String, text: String)] {
        var troubles: [(name: String, text: String)] = []
        for (name, source) in status.sources.sorted(by: { $0.key < $1.key }) {
            if let failure = source.failure { troubles.append((name, "\(name) has stopped: \(failure)")) }
        }
        for (name, connector) in status.connectors.sorted(by: { $0.key < $1.key }) {
            guard connector.isFailing, let error = connector.lastError, status.sources[name]?.failure == nil else {
                continue
            }
            troubles.append((name, "\(name) \(connector.state == .waiting ? "waits" : "has stopped"): \(error)"))
        }
        return troubles
    }

    private mutating func picture(_ assembly: NodeAssembly, _ round: Int) async -> [String] {
        let status = await assembly.runtime.status()
        // Names, messages and rows are foreign text. This makes them safe for a terminal.
        let bold = { (text: String) in "\u{1B}[1m\(TableText.printable(text))\u{1B}[0m" }
        let dim = { (text: String) in "\u{1B}[2m\(TableText.printable(text))\u{1B}[0m" }
        let milliseconds = { (value: Int64?) in
            value.map { $0 < 10_000 ? "\(Double($0 / 100) / 10) ms" : "\($0 / 1000) ms" } ?? "–"
        }
        var head = [
            bold("Dataprism") + "  \(TableText.printable(settings.data))  console and API: \(url)",
            "\(bold(Display.count(Int64(status.recordsPerSecond)))) events/s   epoch \(bold(Display.count(status.committedEpoch.rawValue)))   \(Int(status.epochsPerSecond)) epochs/s   \(Display.count(status.refused)) refused   \(status.memoryBytes >> 20) MB",
            Self.delay(status, milliseconds),
        ]
        let columns = Screen.current.columns
        func add(_ text: String, _ style: (String) -> String = { $0 }) {
            head += FittedTable.chunks(TableText.printable(text), columns).map(style)
        }
        for line in updates.with({ $0 }) { add(line, bold) }
        for warning in status.warnings ?? [] { add(warning, bold) }
        for (_, trouble) in Self.troubles(status) { add(trouble, bold) }
        for refusal in await Refusal.all(status, assembly.sessions, known: &firstRefusals) {
            add(refusal.summary, bold)
            if let first = refusal.first { add("  the first: \(first.message)") }
        }
        for line in status.inputNotes.flatMap(\.lines) { add(line) }
        let (catalog, _) = await assembly.runtime.catalog()
        for line in Self.failures(status, catalog).values.sorted() { add(line, bold) }
        head.append("")
        let views = catalog.listed.filter(\.isQueryable)
        let cells = views.map { relation in
            let view = status.views[relation.name]
            return [relation.name, Display.count(Int64(view?.rows ?? 0)), Self.state(view)].map(TableText.printable)
        }
        let screen = Screen.current
        // These commands are meant to be copied, so the example needs a name that neither a shell nor SQL reads
        // differently.
        let example = views.first { $0.name.utf8.allSatisfy { (0x61...0x7A).contains($0) || $0 == 0x5F } }?.name
        let help = help(example ?? "view", dim)
        let table: [String]
        if screen.rows - 1 - head.count - help.count - cells.count - 3 >= Self.sampleLinesMin {
            let isStateless = cells.allSatisfy { $0[2].isEmpty }
            let names = isStateless ? ["view", "rows"] : ["view", "rows", "state"]
            table =
                TableText.lines(
                    names, cells.map { Array($0.prefix(names.count)) },
                    isNumber: Array([false, true, false].prefix(names.count)))
                + [""]
        } else {
            // On a low screen, as many views as fit share a line.
            table = Self.flowing(cells.map { $0.filter { !$0.isEmpty }.joined(separator: " ") }, screen.columns) + [""]
        }
        var sample: [String] = []
        if !views.isEmpty {
            // Shows another view every three seconds, so that all of them appear.
            let relation = views[(round / 3) % views.count]
            let room = screen.rows - 1 - head.count - table.count - help.count - 3
            let limit = max(1, room)
            sample = [bold(relation.name) + dim("  SELECT * FROM \(relation.name) LIMIT \(limit)")]
            do throws(SessionError) {
                var query = RowQuery(relation: relation.name)
                query.limit = Int64(limit)
                let found = try await assembly.sessions.open().execute(query).rows
                let answer = SQLAnswer(found.columns, found.all(), summary: "")
                let rows = AnswerStyle().lines(answer, columns: screen.columns)
                sample += rows.dropLast()
            } catch {
                sample.append(dim(error.message))
            }
        }
        return screen.fit([(0, head), (1, table), (3, sample), (2, help)])
    }

    /// With fewer lines than these for a sample (a title, the names and some rows), the views share lines instead.
    private static let sampleLinesMin = 6

    /// How long events take until queries see them.
    private static func delay(_ status: PipelineStatus, _ milliseconds: (Int64?) -> String) -> String {
        if status.latency.count > 0 {
            return
                "append to queryable: p50 \(milliseconds(status.latency.p50)), p99 \(milliseconds(status.latency.p99))"
        }
        // Generated events are made while they are read, so they have no append time.
        var lags: [String: Int64] = [:]
        for source in status.sources.values { lags[source.topic] = max(lags[source.topic] ?? 0, source.lag) }
        let lag = lags.values.reduce(0, +)
        guard status.recordsPerSecond >= 1 else { return "no events at the moment" }
        let microseconds = Int64(Double(lag) / status.recordsPerSecond * 1e6)
        return "source to queryable: \(milliseconds(microseconds)) (\(Display.count(lag)) events)"
    }

    /// Joins the texts into lines, with as many texts on a line as fit.
    private static func flowing(_ texts: [String], _ columns: Int) -> [String] {
        var lines: [String] = []
        for text in texts {
            if let last = lines.last, TableText.width(last) + 3 + TableText.width(text) <= columns {
                lines[lines.count - 1] = last + "   " + text
            } else {
                lines.append(text)
            }
        }
        return lines
    }

    private func help(_ example: String, _ dim: (String) -> String) -> [String] {
        let psql: [String] = postgres.map { ["  psql \($0) -c 'SELECT * FROM \(example) LIMIT 5'"] } ?? []
        return ["", dim("query it from another terminal:")] + psql + [
            "  curl -s \(url)/sql --data 'SELECT * FROM \(example) LIMIT 5'",
            "  curl -s '\(url)/views/\(example)?limit=5'",
            "  \(CommandLine.arguments[0]) sql --url \(url) -c 'SELECT * FROM \(example) LIMIT 5'",
            dim("Ctrl-C stops it. Run it again, and it continues from there."),
        ]
    }

    private static func state(_ view: PipelineStatus.View?) -> String {
        guard let view else { return "building" }
        if view.failure != nil { return "cannot be answered" }
        guard view.isActive else {
            return view.progress.map { "building \($0.total > 0 ? $0.done * 100 / $0.total : 0) %" } ?? "building"
        }
        if view.correction != nil { return "stale: it needs a correction" }
        let cause: String = Set(view.stoppedTables) == Set(view.loadingTables ?? []) ? "loading" : "stopped"
        return view.stoppedTables.isEmpty ? "" : "stale: \(view.stoppedTables.joined(separator: ", ")) \(cause)"
    }
}
