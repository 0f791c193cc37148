package main

import (
	"os"

	"github.com/grafana/pyroscope-go"
)

func profile() (stop func()) {
	profiler := must(pyroscope.Start(pyroscope.Config{
		ApplicationName: os.Getenv("PYROSCOPE_APPLICATION_NAME"),
		ServerAddress:   os.Getenv("PYROSCOPE_SERVER_ADDRESS"),
	}))
	return func() {
		profiler.Flush(true)
		check(profiler.Stop())
	}
}
