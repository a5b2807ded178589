// Package workload describes what to run.
package workload
