// Package gat is the Grid Application Toolkit: a portable API for any middleware that a scientist can log
// in to.
//
// A [Backend] is a thin adapter for one kind of middleware, such as a local shell, an SSH server or a
// scheduler. It implements logging in, submitting, listing and cancelling jobs, running commands and
// copying files. It never retries, polls, logs or caches.
//
// A [Site] uses one or more backends and provides the logic that they all need:
//   - Each operation falls back through the site's URLs, in order.
//   - Transient errors are retried.
//   - One poll covers all jobs of the site.
//   - A job is refused if it requests a resource that the backend does not list in its [Support].
//   - Job states only move forward.
//   - Errors name the site, the URL and the operation, and carry a hint.
//
// Everything beyond starting jobs is an optional ability, a small interface that is found by type
// assertion. Hosts may offer [Runner], [Files], [Forwarder] and [Inward]. Queueing systems may also offer
// [Headed], [Describer], [Finder], [Insider] and [Namer].
//
// The package imports only the standard library and the small helper packages below it. It deals with
// commands and files, and has no knowledge of pilots.
package gat
