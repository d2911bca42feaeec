// Makes the module Threads visible in all files of this module, because many of them keep their state in its `Mutexed`.
@_exported public import Threads
