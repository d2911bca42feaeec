internal import Actors
internal import Lake
internal import NIOCore
internal import NIOHTTP1

/// The ``FileStore`` for the files of an Iceberg table in an S3 bucket.
struct BucketStore: FileStore {
    let bucket: S3Bucket

    var address: String { bucket.address }

    func read(_ name: String, _ range: Range<Int>?) async throws -> [UInt8] {
        var (bytes, end): ([UInt8], Int?) = ([], range?.upperBound)
        while case let next = (range?.lowerBound ?? 0) + bytes.count, next < end ?? .max {
            try (next..<(end ?? next)).checkSize()
            let answer: S3Bucket.Answer = try await bucket.send(
                .GET, name, range: "bytes=\(next)-\(min(next + S3Bucket.partBytes, end ?? .max) - 1)",
                expecting: [404, 416])
            if answer.status == 404 {
                throw LakeError(
                    answer.xml?["Code"] == "NoSuchBucket" ? .passing : .missing, "\(address)\(name): it does not exist")
            }
            guard answer.status != 416, answer.body.readableBytes > 0 else {
                throw LakeError(.lasting, "\(address)\(name): the file is truncated")
            }
            answer.body.withUnsafeReadableBytes { bytes += $0 }
            end =
                end ?? answer.headers["content-range"].first?.split(separator: "/").last.flatMap { Int($0) }
                ?? bytes.count
        }
        guard bytes.count == range?.count ?? bytes.count else {
            throw LakeError(.passing, "\(address)\(name): the server gives no ranges of bytes")
        }
        return bytes
    }

    func write(_ bytes: [UInt8], as name: String, isNew: Bool) async throws {
        let answer: S3Bucket.Answer = try await bucket.send(
            .PUT, name, body: ByteBuffer(bytes: bytes), isNew: isNew, expecting: isNew ? [409, 412] : [])
        guard answer.status < 300 else { throw LakeError(.conflict, "\(address)\(name): it exists") }
    }

    func list(_ prefix: String) async throws -> [String: Int] {
        try await bucket.sizes(prefix: prefix).filter { !$0.key.hasSuffix("/") }
    }

    func delete(_ name: String) async throws { try await bucket.delete(name) }
}
