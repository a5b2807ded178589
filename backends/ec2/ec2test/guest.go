package ec2test

import (
	"bytes"
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

const offFile = "/run/powered-off"

// Boot runs user-data on a host as cloud-init runs a boothook, and waits as it does for the end of
// the output. The host's poweroff only makes [PoweredOff] true.
func Boot(ctx context.Context, h *testbed.Host, userData []byte) error {
	script, ok := bytes.CutPrefix(userData, []byte("#cloud-boothook\n"))
	if !ok {
		return errors.New("the user-data is no boothook")
	}
	err := errors.Join(h.WriteFile("/usr/local/sbin/poweroff", []byte("#!/bin/sh\n: >"+offFile+"\n"), 0o700), h.WriteFile("/root/boothook", script, 0o700))
	if err == nil {
		_, err = h.Exec(ctx, "sh", "/root/boothook")
	}
	return err
}

// PoweredOff reports whether a host has run poweroff.
func PoweredOff(h *testbed.Host) bool {
	_, err := h.ReadFile(offFile)
	return err == nil
}
