package main

import (
	"math/rand"
	"os"
	"sync"
	"unsafe"
)

// The library draws election timeouts from a private generator, which it seeds from the clock. It has no option for
// that, so the linker gives access to the variable. The layout is that of lockedRand in raft.go of etcd 3.4.
//
//go:linkname libraryGenerator go.etcd.io/etcd/raft.globalRand
var libraryGenerator unsafe.Pointer

type lockedRand struct {
	mutex sync.Mutex
	rng   *rand.Rand
}

// useGenerator makes the library draw from rng. The argument --unseeded disables this, and runs then do not repeat.
func useGenerator(rng *rand.Rand) {
	if len(os.Args) < 2 || os.Args[1] != "--unseeded" {
		(*lockedRand)(libraryGenerator).rng = rng
	}
}
