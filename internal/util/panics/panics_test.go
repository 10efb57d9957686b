package panics

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func fail() { panic("bug") }

func TestLogPrintsTheStackOfAnotherGoroutine(t *testing.T) {
	var printed string
	ok := NewLog(func(message string) { printed += message }).Guard("the test", func() {
		var relay Relay
		var wg sync.WaitGroup
		wg.Go(func() { relay.Catch(fail) })
		wg.Go(func() { relay.Catch(func() {}) })
		wg.Wait()
		relay.Repanic()
	})
	if ok || !strings.Contains(printed, "panic: bug") || !strings.Contains(printed, "panics.fail(") {
		t.Errorf("got %v and %q, want false and the panic with the function that has caused it", ok, printed)
	}
}

func TestLogRepeatsASubjectOnlyAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		messages := 0
		log := NewLog(func(string) { messages++ })
		log.Guard("a", fail)
		log.Guard("a", fail)
		log.Guard("b", fail)
		time.Sleep(repeatInterval)
		log.Guard("a", fail)
		if ok := log.Guard("c", func() {}); !ok || messages != 3 {
			t.Errorf("got %v for work without a panic, and %d messages, want true and 3", ok, messages)
		}
	})
}

func TestNilLogRecoversNothing(t *testing.T) {
	var log *Log
	if catch(func() { log.Guard("a", fail) }) == nil {
		t.Error("the panic was recovered, want it passed on")
	}
}
