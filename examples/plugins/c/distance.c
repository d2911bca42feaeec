// A function in C: the distance between two places on the earth.
//
//   cc -O2 -shared -fPIC -I ../../../Sources/CPlugin distance.c -o distance.so -lm
//   dataprism node --plugins distance.so
//   SELECT distance_km(52.52, 13.405, 48.857, 2.352);
#include <math.h>

#include "dataprism_plugin.h"

static const double earth_radius_km = 6371.0;
static const double radians_per_degree = 3.14159265358979323846 / 180;

static double half_sine_squared(double degrees) {
    double sine = sin(degrees * radians_per_degree / 2);
    return sine * sine;
}

static void distance(const DataprismItem *item, DataprismCall *call) {
    (void)item;
    // No argument takes NULL, so the node has left such rows out.
    struct ArrowArray **columns = call->input->children;
    const double *lat1 = columns[0]->buffers[1], *lon1 = columns[1]->buffers[1];
    const double *lat2 = columns[2]->buffers[1], *lon2 = columns[3]->buffers[1];
    double *km = dataprism_new_values(call->output, call->input->length, sizeof(double));
    if (km == NULL) abort();
    for (int64_t row = 0; row < call->input->length; row++) {
        if (!(fabs(lat1[row]) <= 90 && fabs(lat2[row]) <= 90)) {
            call->fail(call, row, "a latitude must be from -90 to 90");
            continue;
        }
        double narrowing = cos(lat1[row] * radians_per_degree) * cos(lat2[row] * radians_per_degree);
        double chord = half_sine_squared(lat2[row] - lat1[row]) + narrowing * half_sine_squared(lon2[row] - lon1[row]);
        km[row] = 2 * earth_radius_km * asin(sqrt(fmin(chord, 1)));
    }
}

static const DataprismField places[] = {
    {.name = "lat1", .type = "double precision"},
    {.name = "lon1", .type = "double precision"},
    {.name = "lat2", .type = "double precision"},
    {.name = "lon2", .type = "double precision"},
};
static const DataprismField kilometres = {.type = "double precision"};

static const DataprismItem items[] = {{
    .kind = DATAPRISM_SCALAR,
    .name = "distance_km",
    .version = 1,
    .help = "The distance between two places, along the earth's surface.",
    .argument_count = 4,
    .arguments = places,
    .result_count = 1,
    .results = &kilometres,
    .compute = distance,
}};

const DataprismPlugin *dataprism_plugin(void) {
    static const DataprismPlugin plugin = {DATAPRISM_PLUGIN_INTERFACE, "distance", 1, items};
    return &plugin;
}
