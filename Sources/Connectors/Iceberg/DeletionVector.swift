internal import CZlib
internal import Lake

/// Decodes a deletion vector of Iceberg's format 3, which lists the deleted rows of one data file, so that a source can
/// leave these rows out. A vector is a Roaring bitmap between a length and a checksum.
struct DeletionVector {
    /// The positions of the deleted rows, in ascending order.
    private(set) var positions: [Int64] = []
    private var rest: ArraySlice<UInt8>
    private let count: Int

    private static let magic: Int = 0x6439_D3D1
    /// How a bitmap begins if it has no runs, and if it has some.
    private static let cookies: (plain: Int, runs: Int) = (12346, 12347)
    /// A container with more positions than this is stored as a bitmap, and not as a list.
    private static let listMax: Int = 4096
    private static let damage: LakeError = LakeError(.lasting, "a deletion vector in it is damaged")

    /// Decodes `bytes`. `count` is the number of positions that the table's manifest gives for the vector.
    init(_ bytes: [UInt8], count: Int) throws {
        (rest, self.count) = (bytes.dropFirst(4).dropLast(4), count)
        let sum: UInt = rest.withUnsafeBufferPointer { crc32(0, $0.baseAddress, UInt32($0.count)) }
        guard sum == bytes.suffix(4).reduce(0, { $0 << 8 | UInt($1) }), try number(4) == Self.magic else {
            throw Self.damage
        }
        for _ in 0..<max(0, try number(8)) { try readBitmap(from: number(4) << 32) }
        guard positions.count == count else { throw Self.damage }
    }

    private mutating func take(_ size: Int) throws -> ArraySlice<UInt8> {
        guard size <= rest.count else { throw Self.damage }
        defer { rest.removeFirst(size) }
        return rest.prefix(size)
    }

    private mutating func number(_ size: Int) throws -> Int {
        try take(size).reversed().reduce(0) { $0 << 8 | Int($1) }
    }

    private mutating func add(_ position: Int) throws {
        guard positions.count < count, position > positions.last ?? -1 else { throw Self.damage }
        positions.append(Int64(position))
    }

    private mutating func readBitmap(from start: Int) throws {
        let cookie: Int = try number(4)
        let hasRuns: Bool = cookie & 0xFFFF == Self.cookies.runs
        let containers: Int = hasRuns ? cookie >> 16 + 1 : try number(4)
        guard hasRuns || cookie == Self.cookies.plain, containers <= 1 << 16 else { throw Self.damage }
        let areRuns: [UInt8] = Array(try take(hasRuns ? (containers + 7) / 8 : 0))
        let heads: [Int] = try (0..<containers).map { _ in try number(4) }
        // The offsets of the containers, which follow each other anyway.
        if !hasRuns || containers >= 4 { _ = try take(4 * containers) }
        for (place, head) in heads.enumerated() {
            let (first, size): (Int, Int) = (start | (head & 0xFFFF) << 16, head >> 16 + 1)
            if hasRuns, areRuns[place / 8] >> (place % 8) & 1 != 0 {
                for _ in 0..<(try number(2)) {
                    let low: Int = try number(2)
                    for own in try low...low + number(2) { try add(first &+ own) }
                }
            } else if size <= Self.listMax {
                for _ in 0..<size { try add(first | number(2)) }
            } else {
                for (index, byte) in try take(1 << 13).enumerated() {
                    for bit in 0..<8 where byte >> bit & 1 != 0 { try add(first | index << 3 | bit) }
                }
            }
        }
    }
}
