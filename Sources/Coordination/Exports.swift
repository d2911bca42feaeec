// The interface of this module uses types of these two modules, so its users get them without another import.
@_exported public import Control
@_exported public import Jobs
