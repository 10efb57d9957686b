package logtest

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"strings"
)

// Random delivers batches until each record is settled, and returns the truth about each offset.
func Random(seed uint64, batches int) (l *Log, truth map[string]map[int64]bool) {
	rng := rand.New(rand.NewPCG(seed, 2))
	l = new(Log)
	truth = map[string]map[int64]bool{"repeated": {}, "lost": {}, "rejected": {}}
	mark := func(kind string, d *Delivery) {
		for offset := d.First; offset <= d.Last; offset++ {
			truth[kind][offset] = true
		}
	}

	var deliver func(at float64, first, last int64, count int)
	deliver = func(at float64, first, last int64, count int) {
		whole := l.Member(fmt.Sprint("pod-", rng.IntN(3))).Deliver(at, first, last, count)
		for first <= last {
			d := whole.Part(first, first+rng.Int64N(last-first+1))
			first = d.Last + 1
			switch rng.IntN(7) {
			case 0:
				d.Ack(at+1, "reject", Accepted, d.Letters())
				mark("rejected", d)
				continue
			case 1:
				d.Ack(at+1, "reject")
				mark("rejected", d)
				mark("lost", d)
				continue
			case 2, 3:
				d.Ack(at+1, "release")
				if count == Limit {
					d.Lapse(at+1, "released")
				}
			case 4:
				d.Expire()
				if rng.IntN(2) == 0 {
					d.Ack(at+13, "accept", Refused)
				}
				if count < Limit {
					mark("repeated", d)
				}
			default:
				d.Ack(at+1, "accept")
				continue
			}

			if count == Limit {
				mark("lost", d)
			} else {
				deliver(at+10+rng.Float64(), d.First, d.Last, count+1)
			}
		}
	}

	for i := range int64(batches) {
		deliver(float64(i)+rng.Float64(), 10*i, 10*i+9, 1)
	}
	return l, truth
}

// Damaged returns a short log in which some numbers are absurd. For an odd seed, its lines are shuffled.
func Damaged(seed uint64) []byte {
	odd := []string{"0", "-1", "1", "7", "17", "255", "256", "65536", "4294967295", "9223372036854775806",
		"9223372036854775807", "null"}
	numbers := regexp.MustCompile(`"(first|last|count|seq|lock_ms|lock_timeout_ms|delivery_limit)":[\d.]+`)
	rng := rand.New(rand.NewPCG(seed, 3))
	l, _ := Random(seed, 5)
	lines := l.Lines()
	rng.Shuffle(len(lines)*int(seed%2), reflect.Swapper(lines))
	return []byte(numbers.ReplaceAllStringFunc(strings.Join(lines, ""), func(member string) string {
		if rng.IntN(8) > 0 {
			return member
		}
		key, _, _ := strings.Cut(member, ":")
		return key + ":" + odd[rng.IntN(len(odd))]
	}))
}
