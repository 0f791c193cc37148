#pragma once

#include "system.h"

void sample_wall_time(int64_t previous_cycle, int64_t now); /* after `update_cpu_clocks` */
