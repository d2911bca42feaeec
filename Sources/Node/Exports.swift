// Many files of this module keep their state in a Mutexed.
@_exported public import Threads
