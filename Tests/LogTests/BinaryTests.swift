import Binary
import Testing

@Suite struct BinaryTests {
    /// The values are from the test suite of the hash's authors.
    @Test func fnv1aGivesThePublishedValues() {
        #expect(FNV1a.hash64("".utf8) == 0xCBF2_9CE4_8422_2325)
        #expect(FNV1a.hash64("a".utf8) == 0xAF63_DC4C_8601_EC8C)
        #expect(FNV1a.hash64("foobar".utf8) == 0x8594_4171_F739_67E8)
        #expect(FNV1a.hash64("bar".utf8, from: FNV1a.hash64("foo".utf8)) == 0x8594_4171_F739_67E8)
        #expect(FNV1a.hash32("a".utf8) == 0xE40C_292C)
        #expect(FNV1a.hash32("foobar".utf8) == 0xBF9C_F968)
    }

    @Test func hexHasTwoDigitsForEachByte() {
        let bytes: [UInt8] = [0, 9, 10, 160, 255]
        #expect(Hex.encode(bytes) == "00090aa0ff")
        #expect(Hex.decode("00090aA0Ff") == bytes)
        #expect(Hex.decode("abc") == nil)
        #expect(Hex.decode("+1") == nil)
    }

    @Test func percentEncodingEscapesEachByteOfUTF8() {
        #expect(PercentEncoding.encode("a-._~ /é\n") == "a-._~%20%2F%C3%A9%0A")
        #expect(PercentEncoding.encode("a.b-c", keeping: "-", sign: UInt8(ascii: "*")) == "a*2Eb-c")
        #expect(PercentEncoding.decode("a+%20%c3%A9") == "a+ é")
        #expect(PercentEncoding.decode("%2") == nil)
        #expect(PercentEncoding.decode("%FF") == nil)
    }

    @Test func hexPadsANumberButDoesNotCutIt() {
        #expect(Hex.padded(255, digits: 4) == "00ff")
        #expect(Hex.padded(65_536, digits: 4) == "10000")
    }
}
