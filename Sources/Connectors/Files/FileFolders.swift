package import Actors
import Glibc

/// The folders whose files sources may read. Without this limit, anybody who may run SQL could read any file on the
/// node's machine. Sources open all their files through this type, which refuses a file outside these folders, a file
/// of the node itself, and the file of a secret.
package struct FileFolders: Sendable, Equatable {
    /// The real paths without links, as the kernel gives them. nil allows all folders.
    private let folders: [String]?
    /// The locations that are refused even within these folders. The value is nil outside of a node.
    package var own: ProtectedLocations?
    /// Whether the files of secrets may be opened.
    var opensSecrets: Bool = false

    /// Allows the given folders. Throws if a path is not a folder.
    package init(_ paths: [String]) throws(ConnectorError) {
        var folders: [String] = []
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
        var classifier: FileClassifier? = classifier()
        if var known: FileClassifier = classifier {
            try Self.check(path, with: &known)
            classifier = known
        }
        // Do not open other kinds of files: opening a FIFO wakes its writer, and a device may do anything.
        try Self.checkKind(path) { stat(path, &$0) }
        let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)
        guard descriptor >= 0 else { throw Self.failure(path) }
        do throws(ConnectorError) {
            // Another file may have taken its place.
            try Self.checkKind(path) { fstat(descriptor, &$0) }
            let opened: String = Self.target("/proc/self/fd/\(descriptor)") ?? Self.resolved(path) ?? path
            try Self.follow(classifier?.verdict(on: opened, isFolder: false) ?? .allowed, on: path)
        } catch {
            close(descriptor)
            throw error
        }
        return descriptor
    }

    /// The files that a path stands for. A pattern matches only regular files that are not a node's own. Known files
    /// are not examined again.
    func files(matching path: String, known: Set<String> = []) throws(ConnectorError) -> [String] {
        let isPattern = FilePattern.isPattern(path)
        // Names outside the folders must stay secret, too.
        if isPattern {
            let start = path.utf8.prefix { !FilePattern.isWild($0) }
            let slash = start.lastIndex(of: UInt8(ascii: "/"))
            try check(slash.map { String(decoding: start[...$0], as: UTF8.self) } ?? ".")
        }
        var classifier: FileClassifier? = isPattern ? classifier() : nil
        return FilePattern.files(matching: path).filter { path in
            var status = stat()
            guard isPattern, !known.contains(path), stat(path, &status) == 0 else { return true }
            guard status.st_mode & S_IFMT == S_IFREG else { return false }
            guard own != nil, let real: String = Self.resolved(path) else { return true }
            return ![.own, .secret].contains(classifier?.verdict(on: real, isFolder: false))
        }
    }

    /// Checks that the path may be used, whether or not it exists. It reveals nothing about other places.
    func check(_ path: String) throws(ConnectorError) {
        guard var classifier: FileClassifier = classifier() else { return }
        try Self.check(path, with: &classifier)
    }

    private static func check(_ path: String, with classifier: inout FileClassifier) throws(ConnectorError) {
        var place = Array(path.utf8)
        while true {
            if let found = resolved(String(decoding: place, as: UTF8.self)) {
                var status = stat()
                let isFolder: Bool = stat(found, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
                return try follow(classifier.verdict(on: found, isFolder: isFolder), on: path)
            }
            // The working directory may have been removed.
            guard place != [UInt8(ascii: ".")], place != [UInt8(ascii: "/")] else { throw outside(path) }
            guard let slash = place.lastIndex(of: UInt8(ascii: "/")) else {
                place = [UInt8(ascii: ".")]
                continue
            }
            place = slash == 0 ? [UInt8(ascii: "/")] : Array(place[..<slash])
        }
    }

    /// Returns a classifier for files, or nil if every file may be used.
    private func classifier() -> FileClassifier? {
        guard folders != nil || own != nil else { return nil }
        return FileClassifier(folders: folders, own: own?.paths, secrets: opensSecrets ? [] : own?.secretFiles ?? [])
    }

    private static func follow(_ verdict: FileClassifier.Verdict, on path: String) throws(ConnectorError) {
        switch verdict {
        case .allowed: return
        case .outside: throw outside(path)
        case .own:
            throw ConnectorError(
                "\"\(path)\" belongs to a node's own data, keys or process, which no statement may use. Keep your files "
                    + "outside of the data directory, or start the node with --files for their own folder in it",
                isFinal: true)
        case .secret:
            throw ConnectorError(
                "\"\(path)\" is the file of a secret, which only options for secrets may name", isFinal: true)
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

    private static func resolved(_ path: String) -> String? {
        guard let text = realpath(path, nil) else { return nil }
        defer { free(text) }
        return String(cString: text)
    }

    private static func target(_ link: String) -> String? {
        var buffer = [CChar](repeating: 0, count: Int(PATH_MAX))
        let size = readlink(link, &buffer, buffer.count)
        return size > 0 ? String(decoding: buffer.prefix(size).map { UInt8(bitPattern: $0) }, as: UTF8.self) : nil
    }
}
