internal import Dataflow
internal import Foundation

/// Runs a plug-in's shared library for queries in a separate process, which is the `dataprism` command started again. A
/// crash of the plug-in then ends only that process, and not the node.
package enum LibraryHost {
    private static let flag: String = "--plugin-host"
    private static let link: Int32 = 3

    static func pool(for file: String, _ settings: HostSettings) -> HostPool {
        // The file may be replaced or removed while the node runs, so a descriptor keeps it open. The original path is
        // preferred while it still names that file, because only that path leads to the libraries beside it.
        let kept: String = "/proc/\(getpid())/fd/\(open(file, O_RDONLY | O_CLOEXEC))"
        return HostPool(greeting: HostMessage(), bytesMax: settings.bytesMax) {
            var (now, then): (stat, stat) = (stat(), stat())
            let isSame: Bool = stat(file, &now) == 0 && stat(kept, &then) == 0 && now.st_ino == then.st_ino
            return ["/proc/self/exe", flag, isSame ? file : kept]
        }
    }

    /// If this process was started as a host, serves the node's calls and never returns. Otherwise does nothing.
    package static func runIfAsked() {
        guard CommandLine.arguments.count == 3, CommandLine.arguments[1] == flag else { return }
        do {
            _ = try receive()
            let items: [PluginItem] = try PluginLibrary.items(ofLibrary: CommandLine.arguments[2], pool: nil)
            var routines: [[Int]: PluginRoutine] = [:]
            send(HostMessage())
            while true {
                var request: HostReader = try receive()
                let (key, item): ([Int], PluginItem) = (Array(request.head[..<2]), items[request.head[0]])
                do {
                    if item.signature.kind == .processor {
                        send(try PluginProcessor(item).serve(&request))
                    } else {
                        let routine: PluginRoutine =
                            routines[key] ?? PluginRoutine(item, .init(rawValue: key[1]) ?? .compute)
                        routines[key] = routine
                        send(try routine.serve(&request))
                    }
                } catch let failure as RowFailure {
                    send(HostMessage(note: HostNote(failures: [.init(RowError(row: -1, failure))])))
                }
            }
        } catch {
            send(HostMessage(note: ["error": "\(error)"]))
            _exit(1)
        }
    }

    private static func receive() throws(RowFailure) -> HostReader {
        var size: Int = 0
        guard recv(link, &size, 8, Int32(MSG_WAITALL)) == 8 else { _exit(0) }
        let data: ColumnBuffer = ColumnBuffer(capacity: size)
        guard recv(link, data.base, size, Int32(MSG_WAITALL)) == size else { _exit(0) }
        return try HostReader(data)
    }

    private static func send(_ message: HostMessage) {
        if write(link, message.bytes, message.bytes.count) != message.bytes.count { _exit(1) }
    }
}
