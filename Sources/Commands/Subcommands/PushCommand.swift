internal import Actors
internal import ArgumentParser
internal import Foundation

/// `dataprism push`, which sends files or the standard input to a table.
struct PushCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "push", abstract: "Sends files or standard input to a table.",
        discussion: """
            A table without a format of its own takes JSON, CSV, Parquet and Avro. Text may be compressed with gzip or zstd. The records go in batches, and none is stored twice if the connection breaks. The exit code is 2 if some became dead letters.

            Examples:
              dataprism push orders orders.csv
              dataprism push orders export.csv.gz --option encoding=latin1
              echo '{"id": 1}' | dataprism push orders
            """)

    @Argument(help: "The table.")
    var table: String

    @Argument(help: "The files (default: standard input).")
    var files: [String] = []

    @Option(help: "The input's format: json, csv, parquet or avro (default: detected).")
    var format: String?

    @Option(help: ArgumentHelp("How to read CSV, as in WITH (…); may be repeated.", valueName: "name=value"))
    var option: [String] = []

    @Option(help: ArgumentHelp("Names the sender. Other senders' records do not make these late.", valueName: "name"))
    var sender: String?

    @OptionGroup var flags: ClientFlags

    private static let refusedCode: ExitCode = ExitCode(2)

    func run() async throws {
        let pairs: [String] = option + (format.map { ["format=" + $0] } ?? [])
        let options: [String: String] = Dictionary(try pairs.map { try DescribeCommand.parse($0) }) { $1 }
        if let missing: String = files.first(where: { $0 != "-" && access($0, R_OK) != 0 }) {
            throw CommandFailure("\(missing): cannot be read: \(String(cString: strerror(errno)))")
        }
        let node: NodeClient = try flags.client
        let target: PushTarget = try node.decoded(
            try await node.request("GET", "/admin/v1/tables/\(NodeClient.escaped(table))/input").checked().body)
        if files.isEmpty, isatty(STDIN_FILENO) == 1 { complain("type a record on each line; Ctrl-D ends") }
        var sent: PushSender = PushSender(node, topic: target.topic, sender: sender)
        do {
            defer { PushSender.showProgress("") }
            for file in files.isEmpty ? ["-"] : files {
                try await push(try PushInput(file), to: target, options, &sent)
            }
        } catch {
            if sent.records > 0 { complain("the first \(Display.count(sent.records)) records are stored") }
            throw (error as? ConnectorError).map { CommandFailure($0.message) } ?? error
        }
        let refused: Int64 = sent.records - sent.accepted
        if flags.json {
            print(json: ["records": JSON(sent.records), "accepted": JSON(sent.accepted), "refused": JSON(refused)])
        } else {
            let rest: String = ", \(Display.count(refused)) refused; see them with: dataprism tail \(table).dead"
            print(
                "\(table): \(Display.count(sent.accepted)) record\(sent.accepted == 1 ? "" : "s") accepted\(refused > 0 ? rest : "")"
            )
        }
        if refused > 0 { throw Self.refusedCode }
    }

    private func push(_ input: PushInput, to target: PushTarget, _ options: [String: String], _ sent: inout PushSender)
        async throws
    {
        guard var cutter: BatchCutter = try target.cutter(for: input, options) else {
            var body: [UInt8] = input.start
            while let more: [UInt8] = try input.stored() {
                body += more
                guard body.count > PushTarget.bodyBytesMax else { continue }
                throw CommandFailure(
                    "\(input.name): a table with the format \(target.format) takes files of up to \(PushTarget.bodyBytesMax >> 20) MiB; split it"
                )
            }
            return try await sent.send(BatchCutter.Batch(body: body), of: input.name)
        }
        while let batch: BatchCutter.Batch = try cutter.next() {
            try await sent.send(batch, of: input.name, notes: cutter.notes)
            let count: String = "\(Display.count(sent.records)) records"
            // Parquet is not read from start to end.
            let size: Int64? = input.position > 0 ? input.size : nil
            PushSender.showProgress(size.map { "\(Display.bar(input.position, of: $0))  \(count)" } ?? count + " ")
        }
    }
}
