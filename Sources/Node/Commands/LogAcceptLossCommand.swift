internal import ArgumentParser
internal import Commands
internal import Foundation
internal import Log

extension LogCommand {
    /// `dataprism log accept-loss`. A node refuses to work with a local log whose records are missing or damaged, say
    /// after a disk failure. An operator who has no backup runs this command to give up those records, so that the rest
    /// can be read again. It prints what was lost.
    struct AcceptLoss: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "accept-loss", abstract: "Repairs a damaged log by giving up what cannot be read.",
            discussion: """
                A node does not start if its log lacks records that it had acknowledged, and it stops at records that
                are damaged. Restore a backup if you have one. If you have none, stop all nodes and run this command. It
                lists what is lost and makes the rest readable.

                Lost records at the end of the log are dropped, and a damaged write-ahead log is kept as
                log.sqlite-wal.damaged. Elsewhere, records without a value take the place of the lost ones, and show up
                as dead letters of their tables.

                Example:
                  dataprism log accept-loss --log embedded:data/log
                """)

        @OptionGroup var place: LogOptions

        func run() async throws {
            let directory = try await place.directory()
            guard FileManager.default.fileExists(atPath: directory + "/log.sqlite") else {
                throw ConfigurationFailure("log: no log found in \(directory)")
            }
            let lost: [String]
            do throws(LogError) {
                lost = try EmbeddedLog.acceptLoss(directory: directory)
            } catch {
                throw ConfigurationFailure("log: \(error.message)")
            }
            if place.json {
                print(json: ["lost": .array(lost.map { JSON($0) })])
            } else if lost.isEmpty {
                print("Nothing is lost in \(TableText.printable(directory)), and nothing was changed.")
            } else {
                for line in lost { print(TableText.printable("Lost: \(line)")) }
            }
        }
    }
}
