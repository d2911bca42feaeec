import DataprismKit

/// One measurement of a frame.
struct Reading {
    var deviceID: Int32
    var takenAt: Timestamp
    var celsius: Double
    var humidity: Int16?
}

/// Decodes a frame of a weather sensor. Its numbers have the most significant byte first:
///
/// | bytes | meaning |
/// | --- | --- |
/// | 1 | 0xA7 |
/// | 2 | the device |
/// | 4 | the time, in seconds since 1970 |
/// | 4 for each reading | seconds after that time, hundredths of a degree (two bytes, signed), percent or 255 |
/// | 1 | the sum of all other bytes |
func decode(_ frame: [UInt8]) throws -> [Reading] {
    guard frame.count >= 8, frame.count % 4 == 0, frame[0] == 0xA7 else { throw PluginError("this is no frame") }
    guard frame.dropLast().reduce(0, &+) == frame.last else { throw PluginError("the checksum is wrong") }
    func number(at start: Int, bytes: Int) -> Int64 { frame[start..<start + bytes].reduce(0) { $0 << 8 | Int64($1) } }
    return stride(from: 7, to: frame.count - 1, by: 4).map { start in
        Reading(
            deviceID: Int32(number(at: 1, bytes: 2)),
            takenAt: Timestamp(seconds: number(at: 3, bytes: 4) + Int64(frame[start])),
            celsius: Double(Int16(truncatingIfNeeded: number(at: start + 1, bytes: 2))) / 100,
            humidity: frame[start + 3] == 255 ? nil : Int16(frame[start + 3]))
    }
}

@_cdecl("dataprism_plugin")
public func plugin() -> UnsafeRawPointer {
    Plugin("sensor") {
        TableFunction("readings", help: "Decodes a frame of a weather sensor.") { (frame: [UInt8]) in try decode(frame)
        }
    }.export()
}
