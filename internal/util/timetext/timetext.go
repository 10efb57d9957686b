// Package timetext reads the times that users write in flags and filters. Start with Parse.
package timetext

import "time"

// Parse reads a time, which is local unless it has a zone, and on the day of now unless it has a date.
func Parse(text string, now time.Time) (at time.Time, isTime bool) {
	today := now.Format(time.DateOnly)
	for _, layout := range []string{time.TimeOnly, "15:04"} {
		if at, err := time.ParseInLocation(time.DateOnly+" "+layout, today+" "+text, time.Local); err == nil {
			return at, true
		}
	}

	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly, "2006-01-02T15:04:05",
		"2006-01-02T15:04", "2006-01-02 15:04"} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}
