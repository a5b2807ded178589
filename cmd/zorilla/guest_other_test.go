//go:build !linux

package main

import "github.com/rogpeppe/go-internal/testscript"

func canBeGuest() bool { return false }

func cmdGuest(ts *testscript.TestScript, _ bool, _ []string) { ts.Fatalf("a guest needs Linux") }
