internal import CXXHash

/// Brings the beginnings of linked lists into the CPU's cache. Walked one by one, each link would wait for the one
/// before. Side by side, the waits overlap. `next` says where a link names the next one: −1 at the end.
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
