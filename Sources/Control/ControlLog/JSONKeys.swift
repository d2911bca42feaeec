/// Counts each key of a JSON text, at any depth.
///
/// Decoding ignores unknown keys. So if a text is decoded and encoded again and a key is missing, it was not understood
/// in full.
struct JSONKeys {
    private var counts: [ArraySlice<UInt8>: Int] = [:]

    init(_ text: [UInt8]) {
        var index = 0
        while index < text.count {
            guard text[index] == UInt8(ascii: "\"") else {
                index += 1
                continue
            }
            let start = index + 1
            index = start
            while index < text.count, text[index] != UInt8(ascii: "\"") {
                index += text[index] == UInt8(ascii: "\\") ? 2 : 1
            }
            let end = min(index, text.count)
            index += 1
            while index < text.count, text[index] <= UInt8(ascii: " ") { index += 1 }
            if index < text.count, text[index] == UInt8(ascii: ":") { counts[text[start..<end], default: 0] += 1 }
        }
    }

    func isCovered(by other: JSONKeys) -> Bool { counts.allSatisfy { other.counts[$0.key, default: 0] >= $0.value } }
}
