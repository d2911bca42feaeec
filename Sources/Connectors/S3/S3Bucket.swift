package import Actors
internal import AsyncHTTPClient
internal import Binary
internal import Foundation
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// A client for one folder of a bucket that speaks S3's protocol. Snapshots, backups and the bucket and Iceberg
/// connectors use it to put, get, list and delete objects, with retries. Files travel in parts, so that a failure
/// repeats one part, and no large file is in memory whole.
package struct S3Bucket: SnapshotBucket {
    private let location: S3Location
    /// What the names of all objects begin with.
    private let prefix: String

    /// S3 takes at most 10 000 parts. Files that would have more get larger ones.
    static let (partBytes, partsMax) = (8 << 20, 10_000)
    /// A request is made so many times. The waits between them take six seconds together.
    private static let triesMax = 6
    /// A list that brings no new name in so many pages has no end.
    private static let idlePagesMax = 1_000
    private static let requestLimit = TimeAmount.seconds(60)

    /// A client that reaches only a checked address, or nil to use the client of the location's route.
    private let client: HTTPClient?
    /// The addresses of folders whose objects it neither lists nor uses. See ``ProtectedLocations``.
    var hidden: [String] = []

    package init(_ location: S3Location) { self.init(location, client: nil) }

    init(_ location: S3Location, client: HTTPClient?) {
        (self.location, prefix, self.client) = (location, location.prefix, client)
    }

    package var address: String { "s3://\(location.bucket)/\(prefix)" }

    private func isHidden(_ name: some StringProtocol) -> Bool {
        hidden.contains { (address + name).utf8.starts(with: $0.utf8) }
    }

    package func put(_ name: String, from path: String) async throws(SnapshotError) {
        let file = try await onDisk(path) { try FileHandle(forReadingFrom: URL(filePath: path)) }
        let size = Int(try await onDisk(path) { try file.seekToEnd() })
        let step = max(Self.partBytes, size / Self.partsMax + 1)
        func part(at offset: Int) async throws(SnapshotError) -> ByteBuffer {
            try await onDisk(path) {
                try file.seek(toOffset: UInt64(offset))
                return (try file.read(upToCount: step) ?? Data()).withUnsafeBytes { ByteBuffer(bytes: $0) }
            }
        }
        guard size > step else {
            try await send(.PUT, name, body: try await part(at: 0))
            return
        }
        guard let id = try await send(.POST, name, ["uploads": ""]).xml?["UploadId"] else {
            throw SnapshotError("the bucket gives no id for an upload of \(address)\(name)", isTemporary: true)
        }
        do throws(SnapshotError) {
            var parts = ""
            for (number, offset) in zip(1..., stride(from: 0, to: size, by: step)) {
                let query = ["uploadId": id, "partNumber": "\(number)"]
                let tag = try await send(.PUT, name, query, body: try await part(at: offset)).headers["etag"].first
                parts += "<Part><PartNumber>\(number)</PartNumber><ETag>\(XMLTree.escaped(tag ?? ""))</ETag></Part>"
            }
            let list = ByteBuffer(string: "<CompleteMultipartUpload>\(parts)</CompleteMultipartUpload>")
            try await send(.POST, name, ["uploadId": id], body: list)
        } catch {
            // In a task of its own, because this one may be cancelled. If it fails too, the bucket's rule for
            // unfinished uploads removes the parts.
            Task { try await send(.DELETE, name, ["uploadId": id]) }
            throw error
        }
    }

    package func get(_ name: String, to path: String) async throws(SnapshotError) {
        try await get(name, to: path, tag: nil)
    }

    /// Downloads an object to the file `path`. It fails if `tag` is given and the object no longer has that ETag.
    func get(_ name: String, to path: String, tag: String?) async throws(SnapshotError) {
        let file = try await onDisk(path) {
            _ = FileManager.default.createFile(atPath: path, contents: nil, attributes: [.posixPermissions: 0o600])
            return try FileHandle(forWritingTo: URL(filePath: path))
        }
        var (done, size) = (0, Int.max)
        while done < size {
            let answer = try await send(.GET, name, range: "bytes=\(done)-\(done + Self.partBytes - 1)")
            if let tag, let present: String = answer.headers["etag"].first, present != tag {
                throw SnapshotError("\(address)\(name) was replaced while it was read", isTemporary: true)
            }
            guard answer.body.readableBytes > 0 else { throw SnapshotError("\(address)\(name) is cut") }
            try await onDisk(path) { try answer.body.withUnsafeReadableBytes { try file.write(contentsOf: $0) } }
            done += answer.body.readableBytes
            size = answer.headers["content-range"].first?.split(separator: "/").last.flatMap { Int($0) } ?? done
        }
    }

    package func read(_ name: String, _ bytes: Range<Int>) async throws(SnapshotError) -> [UInt8] {
        let body: ByteBuffer = try await send(.GET, name, range: "bytes=\(bytes.lowerBound)-\(bytes.upperBound - 1)")
            .body
        guard body.readableBytes == bytes.count else { throw SnapshotError("\(address)\(name) is cut") }
        return body.withUnsafeReadableBytes { Array($0) }
    }

    package func sizes(prefix start: String) async throws(SnapshotError) -> [String: Int] {
        var sizes: [String: Int] = [:]
        try await list(prefix: start, isDeep: false) { page in
            let count: Int = sizes.count
            for object in page { sizes[object.name] = object.size }
            return sizes.count > count
        }
        return sizes
    }

    /// An entry of a list. The name of a folder ends with a slash.
    struct Object: Sendable {
        let name: String
        let size: Int
        let tag: String?
        /// When it was written, as the bucket says it.
        let time: String?
    }

    /// Lists the objects whose names begin with `start`.
    ///
    /// - Parameter isDeep: whether to list the objects within folders, instead of the folders themselves.
    /// - Parameter take: gets each page, and returns whether the page had anything new.
    func list(prefix start: String, isDeep: Bool, _ take: ([Object]) -> Bool) async throws(SnapshotError) {
        // A key may have control characters, which XML cannot hold. So the server is asked to percent-encode the keys.
        var query = ["list-type": "2", "encoding-type": "url", "prefix": prefix + start]
        if !isDeep { query["delimiter"] = "/" }
        var (tokens, idlePages): (Set<String>, Int) = ([], 0)
        func failure(_ problem: String) -> SnapshotError {
            SnapshotError("the bucket's list of \"\(prefix + start)\" \(problem); check the server", isTemporary: true)
        }
        while true {
            guard let page = try await send(.GET, nil, query).xml, page.name == "ListBucketResult" else {
                throw failure("is no list")
            }
            var objects: [Object] = []
            let isEncoded: Bool = page["EncodingType"] == "url"
            for entry in page.children {
                guard var key: String = entry["Key"] ?? entry["Prefix"] else { continue }
                if isEncoded {
                    guard let decoded: String = PercentEncoding.decode(key.replacing("+", with: " ")[...]) else {
                        throw failure("has a name that cannot be decoded, \"\(key)\"")
                    }
                    key = decoded
                }
                guard key.utf8.starts(with: prefix.utf8) else { continue }
                objects.append(
                    Object(
                        name: String(decoding: key.utf8.dropFirst(prefix.utf8.count), as: UTF8.self),
                        size: entry["Size"].flatMap { Int($0) } ?? 0, tag: entry["ETag"], time: entry["LastModified"]))
            }
            let isNew: Bool = take(objects.filter { !isHidden($0.name) }) || objects.contains { isHidden($0.name) }
            let token = page["NextContinuationToken"].flatMap { $0.isEmpty ? nil : $0 }
            guard page["IsTruncated"].map({ $0.lowercased().contains("true") }) ?? (token != nil) else { return }
            guard let token, tokens.insert(token).inserted else {
                throw failure("goes on, but has no new continuation token")
            }
            idlePages = isNew ? 0 : idlePages + 1
            guard idlePages < Self.idlePagesMax else { throw failure("goes on, but has no new names") }
            query["continuation-token"] = token
        }
    }

    package func delete(_ name: String) async throws(SnapshotError) { try await send(.DELETE, name) }

    struct Answer {
        var status: UInt
        var headers: HTTPHeaders
        var body: ByteBuffer
        var xml: XMLTree? { XMLTree.root(of: body.readableBytesView) }
    }

    /// Makes a request until it succeeds, is refused, or has failed too often.
    ///
    /// - Parameter isNew: whether the object must not exist yet.
    /// - Parameter expected: the statuses that are answers, too.
    @discardableResult @concurrent
    func send(
        _ method: HTTPMethod, _ name: String?, _ query: [String: String] = [:], body: ByteBuffer = ByteBuffer(),
        range: String? = nil, isNew: Bool = false, expecting expected: [UInt] = []
    ) async throws(SnapshotError) -> Answer {
        guard !isHidden(name ?? "") else {
            throw SnapshotError(
                "\(address)\(name ?? "") has the node's own snapshots or archive, which no statement may use with the node's key"
            )
        }
        var backoff = Backoff(first: .milliseconds(200), most: .seconds(4))
        var (problem, isTemporary) = ("it is no longer needed", true)
        var refused: AWSCredentials.Key?
        var isForbidden: Bool = false
        for attempt in 1...Self.triesMax where !Task.isCancelled {
            do {
                if attempt > 1 { try await Task.sleep(for: backoff.next()) }
                let key = try await location.credentials.key(after: refused)
                if key == refused { break }
                let signed = body.withUnsafeReadableBytes {
                    location.request(
                        method.rawValue, object: name.map { prefix + $0 }, query: query, body: $0, key: key, at: .now)
                }
                var request = HTTPClientRequest(url: signed.url)
                (request.method, request.headers) = (method, HTTPHeaders(signed.headers))
                if let range { request.headers.add(name: "range", value: range) }
                if isNew { request.headers.add(name: "if-none-match", value: "*") }
                if body.readableBytes > 0 { request.body = .bytes(body) }
                let response = try await (client ?? location.route.client(for: location.server)).execute(
                    request, timeout: Self.requestLimit)
                let answer = Answer(
                    status: response.status.code, headers: response.headers,
                    body: try await response.body.collect(upTo: Self.partBytes))
                let status = response.status.code
                // The end of an upload can still fail after its status was sent.
                if status < 300, method != .POST || answer.xml?.name != "Error" { return answer }
                if status == 404 && method == .DELETE || expected.contains(status) { return answer }
                let xml = answer.xml
                let code = xml?["Code"] ?? response.status.reasonPhrase
                problem = "\(status) \(code)" + (xml?["Message"].map { ": " + $0 } ?? "")
                isForbidden = status == 403 || status == 405
                // The file is missing or empty.
                isTemporary = code != "NoSuchKey" && status != 416
                // The key's source may have another one by now.
                refused = status == 403 || code.hasSuffix("Token") || code == "TokenRefreshRequired" ? key : nil
                let isFinal = (300..<500).contains(status) && status != 408 && status != 429 && code != "RequestTimeout"
                if isFinal, refused == nil { break }
            } catch {
                problem = RequestFailure.reason(error)
            }
        }
        var failure = SnapshotError(
            "\(method.rawValue) \(address)\(name ?? "") failed: \(problem)", isTemporary: isTemporary)
        failure.isForbidden = isForbidden
        throw failure
    }

    /// Does work on a thread that may wait for the disk.
    private func onDisk<Result: Sendable>(
        _ path: String, _ work: @escaping @Sendable () throws -> Result
    ) async throws(SnapshotError) -> Result {
        do {
            return try await NIOThreadPool.singleton.runIfActive(work)
        } catch {
            throw SnapshotError("snapshot file \"\(path)\": \(error.localizedDescription)", isTemporary: true)
        }
    }
}
