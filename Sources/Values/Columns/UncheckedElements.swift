// Subscripts without bounds checks, for hot loops over the values of columns.

extension UnsafeBufferPointer {
    /// The element without the bounds check of debug builds. Loops check their count once.
    @inline(__always)
    package subscript(unchecked index: Int) -> Element {
        // SAFETY of the unwrap: an index is in range, so there is a base.
        baseAddress.unsafelyUnwrapped[index]
    }
}

extension UnsafeMutableBufferPointer {
    @inline(__always)
    package subscript(unchecked index: Int) -> Element {
        get { baseAddress.unsafelyUnwrapped[index] }
        nonmutating set { baseAddress.unsafelyUnwrapped[index] = newValue }
    }
}
