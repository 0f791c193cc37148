package main

import "github.com/DataDog/dd-trace-go/v2/profiler"

func profile() (stop func()) {
	check(profiler.Start())
	return profiler.Stop
}
