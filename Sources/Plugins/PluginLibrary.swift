internal import CPlugin
