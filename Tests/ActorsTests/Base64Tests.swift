import Connectors
import Testing

@Suite struct Base64Tests {
    /// The values are from section 10 of RFC 4648.
    @Test func theStandardFormIsPadded() {
        #expect(Base64.encode("f".utf8) == "Zg==")
        #expect(Base64.encode("fooba".utf8) == "Zm9vYmE=")
        #expect(Base64.encode("foobar".utf8) == "Zm9vYmFy")
    }

    /// The value is from appendix C of RFC 7515.
    @Test func theFormForURLsHasOtherSignsAndNoPadding() {
        let bytes: [UInt8] = [3, 236, 255, 224, 193]
        #expect(Base64.encodeForURL(bytes) == "A-z_4ME")
        #expect(Base64.decodeFromURL("A-z_4ME") == bytes)
        #expect(Base64.decodeFromURL("A*z_4ME") == nil)
    }
}
