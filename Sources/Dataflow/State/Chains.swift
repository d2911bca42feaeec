internal import CXXHash

/// Prefetches the first links of `count` linked lists into the CPU's cache, such as the chains of stored rows that a
/// join is about to walk. If the lists were walked one by one, each link would be a cache miss that waits for the link
/// before. Here all lists advance side by side, so the waits overlap.
///
/// Links are numbers, and −1 ends a list. `first` returns the first link of a list. `next` returns the address at which
/// a link stores the number of the following link.
@inline(__always)
func prefetchChains(_ count: Int, first: (Int) -> Int32, next: (Int32) -> UnsafePointer<Int32>) {
    withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { places in
        var open: Int = 0
        func keep(_ place: Int32) {
            cache_prefetch(next(max(place, 0)))
            places[open] = place
            open &+= place >= 0 ? 1 : 0
        }
        for chain in 0..<count { keep(first(chain)) }
        for _ in 0..<32 {
            guard open > 2 else { return }
            for chain in 0..<exchange(&open, with: 0) { keep(next(places[chain]).pointee) }
        }
    }
}
