// Package filter compiles lists of rules to seccomp filters, and installs them; see seccomp(2). It exists for
// Linux on amd64 and arm64.
//
// The instructions are those of golang.org/x/net/bpf. The policies of github.com/elastic/go-seccomp-bpf 1.6 cannot
// replace this package. They compare all 64 bits of an argument of which the kernel uses 32, and after a failed
// condition they match the remaining rules against the argument instead of the call's number.
package filter
