// This file exists only to make the build faster. It declares a concrete overload for each conversion between integer
// types, such as `Int(someUInt8)`, and changes no result. Without the overloads, the compiler copies the standard
// library's generic conversion into each caller, and then needs 18 ms to simplify it. Every module imports the
// overloads implicitly.

extension Int {
    @inlinable @inline(__always) package init(_ value: Int) { self = value }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension Int8 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = value }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension Int16 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = value }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension Int32 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = value }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension Int64 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = value }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension UInt {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = value }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension UInt8 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = value }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension UInt16 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = value }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension UInt32 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = value }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = numericCast(value) }
}

extension UInt64 {
    @inlinable @inline(__always) package init(_ value: Int) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: Int64) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt8) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt16) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt32) { self = numericCast(value) }
    @inlinable @inline(__always) package init(_ value: UInt64) { self = value }
}
