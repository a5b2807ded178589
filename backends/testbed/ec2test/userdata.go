package ec2test

import (
	"bytes"
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

const offFile = "/run/powered-off"

// Boot runs user data on a host in the way that cloud-init runs a boothook. Like cloud-init, it waits
// until the script's output is closed. The host's poweroff command is replaced by one that only makes
// [PoweredOff] return true.
func Boot(ctx context.Context, h *testbed.Host, userData []byte) error {
	script, ok := bytes.CutPrefix(userData, []byte("#cloud-boothook\n"))
	if !ok {
		return errors.New("the user data is not a cloud-init boothook")
	}
	err := errors.Join(replacePoweroff(h), h.WriteFile("/root/boothook", script, 0o700))
	if err == nil {
		_, err = h.Exec(ctx, "sh", "/root/boothook")
	}
	return err
}

func replacePoweroff(h *testbed.Host) error {
	return h.WriteFile("/usr/local/sbin/poweroff", []byte("#!/bin/sh\n: >"+offFile+"\n"), 0o700)
}

// PoweredOff reports whether a host has run poweroff.
func PoweredOff(h *testbed.Host) bool {
	_, err := h.ReadFile(offFile)
	return err == nil
}
