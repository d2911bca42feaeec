internal import ArgumentParser
internal import Commands
internal import Coordination
internal import Foundation
internal import Log
internal import Reading

/// `dataprism log`, which lets an operator work directly on the event log, the store of all records, without a node.
/// This file has the subcommands that list topics, print records and append records, and the options that all
/// subcommands share. Those that repair, compact and move a log have their own files.
struct LogCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "Reads, appends to and repairs an event log.",
        discussion: """
            You can use these commands while nodes run, unless a command says otherwise.

            Examples:
              dataprism log topics --log embedded:data/log
              dataprism log topics --log kafka://127.0.0.1:9092/dataprism
              dataprism log read orders --partition 0 --from 0 --limit 10
              echo '{"id":1}' | dataprism log append orders
            """,
        subcommands: [Topics.self, Read.self, Append.self, AcceptLoss.self, Compact.self, Move.self])

    struct LogOptions: ParsableArguments {
        @Option(help: ArgumentHelp("The log: \(LogLocation.forms) (default: embedded:data/log).", valueName: "log"))
        var log: String?

        @Option(help: ArgumentHelp("A node's --config, for its log and its log-in.", valueName: "file")) var config:
            String?

        @Flag(help: "Print JSON lines instead of text.")
        var json = false

        func location() async throws -> LogLocation {
            try await NodeSettings.log(log ?? (config == nil ? "embedded:data/log" : nil), configuration: config)
        }

        /// The directory, for commands that need an embedded log.
        func directory() async throws -> String { try Self.directory(of: try await location()) }

        /// Returns the directory of an embedded log, and refuses any other log.
        static func directory(of location: LogLocation) throws -> String {
            guard let directory = location.directory else {
                throw ConfigurationFailure(
                    "log: \(location) is not on this machine; this command needs embedded:DIRECTORY")
            }
            return directory
        }

        func open() async throws -> any StoredLog {
            let location = try await location()
            guard !location.isMissing else { throw ConfigurationFailure("log: no log found in \(location.place)") }
            do throws(LogError) {
                return try await location.open()
            } catch {
                throw ConfigurationFailure("log: \(error.message)")
            }
        }
    }

    struct Topics: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "topics", abstract: "Lists topics with their offsets.",
            discussion: """
                Example:
                  dataprism log topics --log embedded:data/log
                """)

        @OptionGroup var place: LogOptions

        func run() async throws {
            let log = try await place.open()
            do {
                var cells: [[String]] = []
                for topic in try await log.topics() {
                    let partitions = (0..<topic.configuration.partitions).map { TopicPartition(topic.name, $0) }
                    let bounds = try await log.bounds(partitions)
                    for partition in partitions {
                        guard let bound = bounds[partition] else { continue }
                        if place.json {
                            print(json: [
                                "topic": JSON(topic.name), "partition": JSON(partition.partition),
                                "earliest": JSON(bound.earliest), "end": JSON(bound.end),
                            ])
                        }
                        cells.append([
                            topic.name, "\(partition.partition)", Display.count(bound.earliest),
                            Display.count(bound.end),
                        ])
                    }
                }
                if !place.json {
                    TableText.show(["topic", "partition", "earliest", "end"], cells, numbers: [1, 2, 3])
                }
            } catch {
                throw CommandFailure("\(error)")
            }
            await log.close()
        }
    }

    struct Read: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "read", abstract: "Prints the records of a partition.",
            discussion: """
                Examples:
                  dataprism log read orders
                  dataprism log read orders --partition 1 --from 1000 --limit 10 --json
                """)

        @Argument(help: "The topic.") var topic: String
        @Option(help: "The partition.") var partition = 0
        @Option(help: "The first offset (default: the earliest).") var from: Int64?
        @Option(help: "The most records to print.") var limit = 100
        @OptionGroup var place: LogOptions

        func run() async throws {
            let log = try await place.open()
            do {
                let partition = TopicPartition(topic, partition)
                var offset = from ?? 0
                if from == nil { offset = try await log.bounds([partition])[partition]?.earliest ?? 0 }
                var left = limit
                while left > 0 {
                    let batches = try await log.read(partition, from: offset, bytesMax: 1 << 20)
                    guard let last = batches.last else { break }
                    for batch in batches {
                        for (index, record) in batch.records.records.enumerated() {
                            let position = batch.firstOffset + Int64(index)
                            guard position >= offset, left > 0 else { continue }
                            show(position, batch.appendTime, record.key, record.value)
                            left -= 1
                            offset = position + 1
                        }
                    }
                    offset = max(offset, last.end)
                }
            } catch {
                throw CommandFailure("\(error)")
            }
            await log.close()
        }

        private func show(_ offset: Int64, _ time: Int64, _ key: [UInt8]?, _ value: [UInt8]?) {
            let marks: String? = key?.withUnsafeBytes(RecordMarker.text)
            let keyText = marks ?? key.map { String(decoding: $0, as: UTF8.self) }
            let valueText = value.map { String(decoding: $0, as: UTF8.self) }
            if place.json {
                print(json: [
                    "offset": JSON(offset), "append_time": JSON(time), "key": JSON(keyText), "value": JSON(valueText),
                ])
            } else {
                // A line end inside a record would start a line that looks like another record.
                print(
                    TableText.printable(
                        "\(offset)  \(keyText.map { $0 + "  " } ?? "")\(valueText ?? (marks == nil ? "(tombstone)" : ""))"
                    ))
            }
        }
    }

    struct Append: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "append", abstract: "Appends the lines of standard input as records.",
            discussion: """
                Example:
                  echo '{"id":1}' | dataprism log append orders --log embedded:data/log
                """)

        @Argument(help: "The topic. It must exist.") var topic: String
        @Option(help: "The partition.") var partition = 0
        @OptionGroup var place: LogOptions

        func run() async throws {
            guard !topic.hasPrefix(NodeRuntime.reservedPrefix) else {
                throw CommandFailure("topic \"\(topic)\" belongs to Dataprism itself; append to a table's topic")
            }
            let log = try await place.open()
            do {
                let writer = try await log.openWriter("cli-\(getpid())")
                var set = RecordSet()
                var total = 0
                func flush() async throws {
                    guard set.count > 0 else { return }
                    let batch = set
                    set = RecordSet()
                    let result = try await writer.append(
                        [PartitionAppend(partition: TopicPartition(topic, partition), records: batch)], idempotency: nil
                    )
                    total += batch.count
                    if place.json { print("{\"offset\":\(result.firstOffsets[0]),\"records\":\(batch.count)}") }
                }
                while let line = readLine(strippingNewline: true) {
                    if line.isEmpty { continue }
                    set.append(value: Array(line.utf8))
                    if set.count == 1000 { try await flush() }
                }
                try await flush()
                try await log.forget(writers: [writer.id])
                if !place.json { print("appended \(total) records to \(topic)/\(partition)") }
            } catch {
                throw CommandFailure("\(error)")
            }
            await log.close()
        }
    }
}
