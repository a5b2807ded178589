//go:build !unix

package hub

import "os/exec"

func cancelAsGroup(*exec.Cmd) {}
