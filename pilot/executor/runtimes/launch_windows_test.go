package runtimes

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestScriptInterpreter(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	system := filepath.Join(dir, "System32")
	git := filepath.Join(dir, "Git")
	for _, program := range []string{system + `\bash.exe`, git + `\bash.exe`, git + `\python.exe`} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(program), 0o700), os.WriteFile(program, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	for line, want := range map[string][]string{
		"#!/bin/bash -e":         {git + `\bash.exe`, "-e", "./script", "1"},
		"#!/usr/bin/env python3": {git + `\python.exe`, "./script", "1"},
		"#!/usr/bin/perl":        nil,
	} {
		if err := os.WriteFile(filepath.Join(dir, "script"), []byte(line+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := withInterpreter(Options{Dir: dir, App: "script", Args: []string{"1"}, Env: []string{"PATH=" + system + ";" + git}})
		if !slices.Equal(got.Argv, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: got %q, %v; want %q", line, got.Argv, err, want)
		}
	}
}
