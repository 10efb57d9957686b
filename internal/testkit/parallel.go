package testkit

import (
	"flag"
	"runtime"
	"strconv"
)

// Parallelism lets n tests of a package run side by side, or one for each processor if those are more. It is for the
// TestMain of a package whose tests mostly wait. The flag -parallel overrides it.
func Parallelism(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err) // the caller is no test
	}
}
