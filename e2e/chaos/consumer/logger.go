package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// logger prints keys in one of the ways of ordinary programs:
//
//	(empty)   the bare key after the work
//	twice     a line on arrival, and one after the work
//	split     the same, but the second one on standard error
//	skips     a line after the work, and one for each record that is skipped
//	colours   a coloured line with the payload, which differs from record to record
//	stderr    a line on standard error
//	buffered  the bare key, in a buffer that is flushed only at the end
//	sampled   a line for each of the first 100 records, and then for every tenth
type logger struct {
	style   string
	out     io.Writer
	buffer  *bufio.Writer
	records int
}

func newLogger(style string) *logger {
	l := &logger{style: style, out: os.Stdout, buffer: bufio.NewWriter(os.Stdout)}
	switch style {
	case "buffered":
		l.out = l.buffer
	case "stderr":
		l.out = os.Stderr
	}
	return l
}

func (l *logger) close() {
	if err := l.buffer.Flush(); err != nil {
		log.Fatal(err)
	}
}

func (l *logger) line(message string, r *kgo.Record) {
	fmt.Fprintf(l.out, "%s INFO %s %s\n", time.Now().Format(time.RFC3339Nano), message, r.Key)
}

func (l *logger) arrived(r *kgo.Record) {
	if l.style == "twice" || l.style == "split" {
		l.line("received", r)
	}
}

func (l *logger) skipped(r *kgo.Record) {
	if l.style == "skips" {
		l.line("skipped", r)
	}
}

func (l *logger) finished(r *kgo.Record) {
	l.records++
	switch l.style {
	case "", "buffered":
		fmt.Fprintf(l.out, "%s\n", r.Key)
	case "colours":
		colour := []string{"red", "green", "blue"}[r.Offset%3]
		fmt.Fprintf(l.out, "\x1b[32mINFO\x1b[0m processed \x1b[1m%s\x1b[0m colour=%s\n", r.Key, colour)
	case "split":
		log.Printf("processed %s", r.Key)
	case "sampled":
		if l.records <= 100 || l.records%10 == 0 {
			l.line("processed", r)
		}
	default:
		l.line("processed", r)
	}
}
