package import Actors
import Glibc

/// The folders whose files sources may read. All such files are opened here.
package struct FileFolders: Sendable, Equatable {
    /// The real paths without links, as the kernel gives them. nil allows all folders.
    private let folders: [[UInt8]]?

    /// - Throws: an error if one of them is not a folder.
    package init(_ paths: [String]) throws(ConnectorError) {
        var folders: [[UInt8]] = []
        for path in paths {
            var status = stat()
            guard stat(path, &status) == 0, let resolved = Self.resolved(path) else {
                throw ConnectorError("cannot find the folder \(path): \(String(cString: strerror(errno)))")
            }
            guard status.st_mode & S_IFMT == S_IFDIR else { throw ConnectorError("\(path) is not a folder") }
            folders.append(resolved)
        }
        self.folders = folders
    }

    private init(all: Void) { folders = nil }

    package static let all = FileFolders(all: ())

    /// Opens a regular file of one of the folders for reading.
    package func open(_ path: String) throws(ConnectorError) -> Int32 {
        try check(path)
        // Do not open other kinds of files: opening a FIFO wakes its writer, and a device may do anything.
        try Self.checkKind(path) { stat(path, &$0) }
        let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)
        guard descriptor >= 0 else { throw Self.failure(path) }
        do throws(ConnectorError) {
            // Another file may have taken its place.
            try Self.checkKind(path) { fstat(descriptor, &$0) }
            if folders != nil, !isInside(Self.target("/proc/self/fd/\(descriptor)")) { throw Self.outside(path) }
        } catch {
            close(descriptor)
            throw error
        }
        return descriptor
    }

    /// The files that a path stands for. A pattern matches only regular files. Known files are not examined again.
    func files(matching path: String, known: Set<String> = []) throws(ConnectorError) -> [String] {
        let isPattern = FilePattern.isPattern(path)
        // Names outside the folders must stay secret, too.
        if isPattern {
            let start = path.utf8.prefix { !FilePattern.isWild($0) }
            let slash = start.lastIndex(of: UInt8(ascii: "/"))
            try check(slash.map { String(decoding: start[...$0], as: UTF8.self) } ?? ".")
        }
        return FilePattern.files(matching: path).filter { path in
            var status = stat()
            return !isPattern || known.contains(path) || stat(path, &status) != 0 || status.st_mode & S_IFMT == S_IFREG
        }
    }

    /// Checks that the path is in one of the folders, whether or not it exists. It reveals nothing about other places.
    func check(_ path: String) throws(ConnectorError) {
        guard folders != nil else { return }
        var place = Array(path.utf8)
        while true {
            if let found = Self.resolved(String(decoding: place, as: UTF8.self)) {
                guard isInside(found) else { throw Self.outside(path) }
                return
            }
            // The working directory may have been removed.
            guard place != [UInt8(ascii: ".")], place != [UInt8(ascii: "/")] else { throw Self.outside(path) }
            guard let slash = place.lastIndex(of: UInt8(ascii: "/")) else {
                place = [UInt8(ascii: ".")]
                continue
            }
            place = slash == 0 ? [UInt8(ascii: "/")] : Array(place[..<slash])
        }
    }

    private func isInside(_ path: [UInt8]?) -> Bool {
        guard let folders else { return true }
        guard let path else { return false }
        return folders.contains { folder in
            path == folder
                || path.starts(with: folder.last == UInt8(ascii: "/") ? folder : folder + [UInt8(ascii: "/")])
        }
    }

    private static func checkKind(_ path: String, _ look: (inout stat) -> Int32) throws(ConnectorError) {
        var status = stat()
        guard look(&status) == 0 else { throw failure(path) }
        let kind =
            switch status.st_mode & S_IFMT {
            case S_IFREG: ""
            case S_IFDIR: "a folder (write \(path)/* for its files)"
            case S_IFIFO: "a FIFO"
            case S_IFSOCK: "a socket"
            default: "a device"
            }
        guard kind.isEmpty else {
            throw ConnectorError(
                "cannot read \"\(path)\": it is \(kind), but sources read only regular files", isFinal: true)
        }
    }

    private static func failure(_ path: String) -> ConnectorError {
        ConnectorError("cannot open \"\(path)\": \(String(cString: strerror(errno)))", isMissing: true)
    }

    private static func outside(_ path: String) -> ConnectorError {
        ConnectorError(
            "\"\(path)\" is not in a folder that sources may read; move the file, or start the node with another --files",
            isFinal: true)
    }

    private static func resolved(_ path: String) -> [UInt8]? {
        guard let text = realpath(path, nil) else { return nil }
        defer { free(text) }
        return Array(UnsafeBufferPointer(start: text, count: strlen(text))).map { UInt8(bitPattern: $0) }
    }

    private static func target(_ link: String) -> [UInt8]? {
        var buffer = [CChar](repeating: 0, count: Int(PATH_MAX))
        let size = readlink(link, &buffer, buffer.count)
        return size > 0 ? buffer.prefix(size).map { UInt8(bitPattern: $0) } : nil
    }
}
