// Skipped selects the tests that one run of go test has skipped, so that a second run can try them with more
// privileges. It reads the output of go test -json.
//
// Usage:
//
//	skipped FIRST          prints the arguments of go test that select the tests skipped in FIRST
//	skipped FIRST SECOND   fails unless SECOND has a result for each of those tests
//
// The arguments have one pattern for all packages, so they also select a test of the same name in another of
// those packages.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// A test identifies a test or a subtest.
type test struct{ pkg, name string }

func main() {
	log.SetFlags(0)
	switch len(os.Args) {
	case 2:
		printArguments(read(os.Args[1], "skip"))
	case 3:
		checkRepeated(read(os.Args[1], "skip"), read(os.Args[2], "pass", "fail", "skip"))
	default:
		log.Fatal("usage: skipped FIRST [SECOND]")
	}
}

// read returns the tests for which a file has one of the actions.
func read(path string, actions ...string) []test {
	f, err := os.Open(path)
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()

	var tests []test
	for events := json.NewDecoder(f); ; {
		var event struct{ Action, Package, Test string }
		err := events.Decode(&event)
		if errors.Is(err, io.EOF) {
			return tests
		}
		if err != nil {
			log.Fatalf("read %s: %v", path, err)
		}
		if event.Test != "" && slices.Contains(actions, event.Action) {
			tests = append(tests, test{event.Package, event.Test})
		}
	}
}

// printArguments prints the flag -run and the packages of the tests. No argument contains white space.
func printArguments(tests []test) {
	if len(tests) == 0 {
		log.Fatal("no test was skipped, not even those that need daemons")
	}

	patterns := make(map[string]bool)
	packages := make(map[string]bool)
	for _, t := range tests {
		patterns["^"+strings.ReplaceAll(regexp.QuoteMeta(t.name), "/", "$/^")+"$"] = true
		packages[t.pkg] = true
	}
	fmt.Println("-run=" + strings.Join(slices.Sorted(maps.Keys(patterns)), "|"))
	fmt.Println(strings.Join(slices.Sorted(maps.Keys(packages)), "\n"))
}

// checkRepeated exits with status 1 if a skipped test is not among the repeated ones.
func checkRepeated(skipped, repeated []test) {
	status := 0
	for _, t := range skipped {
		if !slices.Contains(repeated, t) {
			log.Printf("%s: %s was skipped and not repeated; its name must be the same in every run", t.pkg, t.name)
			status = 1
		}
	}
	os.Exit(status)
}
