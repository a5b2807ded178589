package main

import (
	"reflect"
	"slices"
	"testing"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// Each flag stores its value in the request, and no two flags have the same effect.
func TestFlagsAreBound(t *testing.T) {
	for _, flagsOf := range []func(*workload.Request) boundFlags{jobFlags, viewFlags, machineFlags} {
		seen := []workload.Request{{}}
		for _, f := range flagsOf(new(workload.Request)) {
			var r workload.Request
			accepts := func(value string) bool {
				r = workload.Request{}
				one := flagsOf(&r).only(f.name())
				c := &cli.Command{Flags: one.definitions()}
				return c.Set(f.name(), value) == nil && one.apply(c) == nil
			}
			if !slices.ContainsFunc([]string{"1", "1h", "1GB", "1MB/s", "5%", "."}, accepts) {
				t.Errorf("--%s accepts none of the sample values", f.name())
			}
			if slices.ContainsFunc(seen, func(other workload.Request) bool { return reflect.DeepEqual(r, other) }) {
				t.Errorf("--%s has no field of its own", f.name())
			}
			seen = append(seen, r)
		}
	}
}
