// The border between Dataprism and a plug-in.
#pragma once

#define DATAPRISM_PLUGIN_INTERFACE 1
