internal import CUchardet
internal import Dataflow

/// Finds the encoding of a text that is not UTF-8, with the library uchardet.
///
/// uchardet names an encoding even where a text has too few letters to tell, and does not say how sure it is. For a
/// list of Italian or Swedish names it may name a Baltic or Central European encoding. So its answer is checked here.
enum EncodingDetector {
    /// How many bytes outside ASCII a sample needs, and how many different ones, before uchardet is believed.
    private static let evidenceBytesMin: Int = 100
    private static let distinctBytesMin: Int = 8

    /// Returns a value for the option `encoding`, or nil if the sample does not show its encoding clearly.
    ///
    /// - Parameter sample: the beginning of a text. It may end within a character.
    static func encoding(of sample: [UInt8]) -> String? {
        guard let name: String = detect(sample), let text: String = decode(sample, as: name) else { return nil }
        // Many encodings share the Western letters. If the sample has only those, the most common one is named.
        if text == decode(sample, as: "windows-1252") { return "windows-1252" }
        let evidence: [UInt8] = sample.filter { $0 >= 0x80 }
        guard evidence.count >= evidenceBytesMin, Set(evidence).count >= distinctBytesMin else { return nil }
        // These control characters appear when a code page of Windows is taken for its relative in ISO 8859.
        let hasControls: Bool = text.unicodeScalars.contains { (0x80...0x9F).contains($0.value) }
        return hasControls ? nil : name
    }

    private static func detect(_ sample: [UInt8]) -> String? {
        guard let detector: uchardet_t = uchardet_new() else { return nil }
        defer { uchardet_delete(detector) }
        guard uchardet_handle_data(detector, sample.map { CChar(truncatingIfNeeded: $0) }, sample.count) == 0 else {
            return nil
        }
        uchardet_data_end(detector)
        let name = String(cString: uchardet_get_charset(detector)).lowercased()
        return name.isEmpty ? nil : name
    }

    /// Returns nil if iconv does not know the encoding, or if the sample is not valid in it.
    private static func decode(_ sample: [UInt8], as name: String) -> String? {
        guard let encoding = TextEncoding(name), let transcoder = Transcoder(encoding) else { return nil }
        var text: [UInt8] = []
        do { try transcoder.convert(sample[...], to: &text) } catch { return nil }
        return String(decoding: text, as: UTF8.self)
    }
}
