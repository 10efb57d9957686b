// Package tick aligns the periodic work of the process, so that it shares one wake-up. At low rates, waking costs more
// CPU time than the work does.
package tick

import "time"

// start differs between processes, so that many proxies do not act in step.
var start = time.Now()

// Until returns the time until the age of the process is next a multiple of a period.
func Until(period time.Duration) time.Duration { return timeToNextTick(time.Now(), period) }

// Next returns that moment.
func Next(period time.Duration) time.Time {
	now := time.Now()
	return now.Add(timeToNextTick(now, period))
}

func timeToNextTick(now time.Time, period time.Duration) time.Duration {
	age := now.Sub(start)
	if age < 0 { // the fake clock of a test
		return period
	}
	return period - age%period
}
