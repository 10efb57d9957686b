//go:build !nochaos

package chaos

import (
	"encoding/xml"
	"fmt"
	"strings"
)

// junitSuite is a scenario. Each of its checks is a test case.
type junitSuite struct {
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Errors   int         `xml:"errors,attr"`
	Skipped  int         `xml:"skipped,attr"`
	Seconds  float64     `xml:"time,attr"`
	Cases    []junitCase `xml:"testcase"`
	Output   string      `xml:"system-out,omitempty"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Failure *junitMessage `xml:"failure"`
	Error   *junitMessage `xml:"error"`
	Skipped *junitMessage `xml:"skipped"`
}

type junitMessage struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

type junitReport struct {
	XMLName xml.Name     `xml:"testsuites"`
	Suites  []junitSuite `xml:"testsuite"`
}

func (c *testCommand) writeJUnit(reports []*scenarioReport) error {
	if c.junitPath == "" {
		return nil
	}

	var all junitReport
	for _, r := range reports {
		all.Suites = append(all.Suites, r.toJUnitSuite(c.Strict))
	}

	text, err := xml.MarshalIndent(all, "", "  ") // escapes markup, and replaces characters that XML forbids
	if err != nil {
		return err
	}
	return writeFile("--junit", c.junitPath, fmt.Appendf(nil, "%s%s\n", xml.Header, text), 0o644)
}

func (r *scenarioReport) toJUnitSuite(strict bool) junitSuite {
	s := junitSuite{Name: r.Name, Seconds: r.Seconds, Output: r.Output}
	if r.Error != "" {
		s.Errors = 1
		s.Cases = []junitCase{
			{Class: r.Name, Name: "the test runs", Error: &junitMessage{Message: r.Error, Text: r.Repeat}},
		}
	}

	var checks strings.Builder
	printChecks(&checks, r)
	for _, check := range r.Checks {
		c := junitCase{Class: r.Name, Name: check.What}
		message := string(check.Status) + ": " + check.Found
		if check.Cause != "" {
			message = check.Cause + " (" + message + ")"
		}
		if check.Fails(strict) {
			c.Failure = &junitMessage{Message: message, Text: checks.String() + "\nTo repeat this test:\n  " + r.Repeat}
			s.Failures++
		} else if !check.OK {
			c.Skipped = &junitMessage{Message: message}
			s.Skipped++
		}
		s.Cases = append(s.Cases, c)
	}

	s.Tests = len(s.Cases)
	return s
}
