// Writes CPU, heap and block profiles of goroutines that recurse, allocate and wait.
package main

import (
	"encoding/json"
	"os"
	"runtime"
	"runtime/pprof"
	"sort"
	"sync"
	"time"
)

var lock sync.Mutex

func fibonacci(n int) int {
	if n < 2 {
		return n
	}
	return fibonacci(n-1) + fibonacci(n-2)
}

func logged(work func()) { work() }

func render(size int) {
	rows := map[int]string{}
	for row := 0; row < size; row++ {
		rows[row] = time.Duration(fibonacci(row % 19)).String()
	}
	text, _ := json.Marshal(rows)
	lock.Lock()
	defer lock.Unlock()
	time.Sleep(time.Millisecond)
	sort.Slice(text, func(a, b int) bool { return text[a] < text[b] })
}

func main() {
	runtime.SetBlockProfileRate(1)
	cpu, _ := os.Create("cpu")
	pprof.StartCPUProfile(cpu)
	var group sync.WaitGroup
	for worker := 1; worker <= 3; worker++ {
		group.Add(1)
		go logged(func() {
			defer group.Done()
			for request := 0; request < 40; request++ {
				logged(func() { render(2000 * worker) })
			}
		})
	}
	group.Wait()
	pprof.StopCPUProfile()
	runtime.GC()
	for _, name := range []string{"heap", "block"} {
		file, _ := os.Create(name)
		pprof.Lookup(name).WriteTo(file, 0)
	}
}
