//go:build simulation

package simulation

import (
	"sync"
	"sync/atomic"
)

// stopFunc ends a process, with a kill or gracefully.
type stopFunc func(isKill bool)

// process is a pod or a proxy. It runs while no step keeps it down.
type process struct {
	start     func() stopFunc
	isRunning atomic.Bool

	turn       chan struct{} // guards the fields below; a sync.Mutex would stop the fake clock while its holder waits
	stop       stopFunc
	downByStep int
}

func startProcess(start func() stopFunc) *process {
	p := &process{start: start, stop: start(), turn: make(chan struct{}, 1)}
	p.isRunning.Store(true)
	return p
}

func (p *process) goDown(isKill bool) {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	p.downByStep++
	if p.downByStep == 1 {
		p.isRunning.Store(false)
		p.stop(isKill)
	}
}

func (p *process) comeBack() {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	p.downByStep--
	if p.downByStep == 0 {
		p.stop = p.start()
		p.isRunning.Store(true)
	}
}

// keepDown stops processes, and starts them again when meanwhile has returned.
func keepDown(processes []*process, isKill bool, meanwhile func()) {
	var wg sync.WaitGroup
	for _, p := range processes {
		wg.Go(func() { p.goDown(isKill) })
	}
	wg.Wait()

	meanwhile()
	for _, p := range processes {
		p.comeBack()
	}
}
