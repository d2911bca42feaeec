internal import ArgumentParser
internal import Commands
internal import Log

// `dataprism log compact`, which rewrites the SQLite file of an embedded log, so that the space of deleted records goes
// back to the file system.

extension LogCommand {
    struct Compact: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "compact",
            abstract: "Writes an embedded log anew, so that its file is as small as its records.",
            discussion: """
                Stop all nodes first: appends fail while it runs. The disk needs space for two more copies of the
                records. A log needs this only once, and only if DROP TOPIC says so.

                Example:
                  dataprism log compact --log embedded:data/log
                """)

        @OptionGroup var place: LogOptions

        func run() async throws {
            let directory: String = try await place.directory()
            let log: any StoredLog = try await place.open()
            do throws(LogError) {
                try await (log as? EmbeddedLog)?.compact()
            } catch {
                await log.close()
                throw CommandFailure("\(error)")
            }
            await log.close()
            if place.json { print(json: ["compacted": JSON(directory)]) } else { print("compacted \(directory)") }
        }
    }
}
