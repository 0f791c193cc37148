// Takes a processor for some seconds in one function, and writes how long that was by both clocks to did.json.
// It is built with one of the other files, which has profile().
package main

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func spent() int64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage.Utime.Nano() + usage.Stime.Nano()
}

//go:noinline
func burn(seconds float64) (number int) {
	for end := spent() + int64(1e9*seconds); spent() < end; {
		for step := range 1_000_000 {
			number += step % 7
		}
	}
	return number
}

func main() {
	defer profile()()
	cpu, wall := spent(), time.Now()
	burn(must(strconv.ParseFloat(os.Getenv("BURN_SECONDS"), 64)))
	did := fmt.Sprintf(`{"cpu": %d, "wall": %d}`, spent()-cpu, time.Since(wall))
	check(os.WriteFile("did.json", []byte(did), 0o644))
}
