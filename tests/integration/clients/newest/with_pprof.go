package main

import (
	"os"
	"runtime/pprof"
)

func profile() (stop func()) {
	check(pprof.StartCPUProfile(must(os.Create("profile"))))
	return pprof.StopCPUProfile
}
