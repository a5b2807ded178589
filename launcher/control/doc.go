// Package control is the API through which one zorilla command talks to another zorilla process of
// the same user. It is HTTP/1.1 on a Unix socket, with JSON bodies.
//
// # Routes
//
// A run serves these routes on runs/RUN/control.sock in the state directory ([ServeRun], [RunClient]):
//
//	GET  /v1/run/status            the run's state in numbers
//	GET  /v1/run/overlay           the nodes and links of its session
//	GET  /v1/run/events     stream all past events, then new events and output
//	GET  /v1/run/running           the running tasks of a sweep, by host
//	POST /v1/run/tail              the end of the output of a running task
//	POST /v1/run/extracted         add columns to finished tasks
//	POST /v1/run/cancel            end the run
//	POST /v1/run/update     stream change the limits or the sites of the run
//	POST /v1/run/redial     stream log in again to detached sites
//	POST /v1/run/forget            record that undelivered results have left their host
//	GET  /v1/run/guests            the invitations and guests of its session
//	POST /v1/run/invite            make a token for "zorilla join"
//	POST /v1/run/revoke            revoke an invitation or a guest
//
// A background session serves these on sessions/NAME/control.sock (package daemon):
//
//	GET  /v1/session               the session's sites, pilots and jobs
//	POST /v1/session/jobs   stream run a job; the result is how it ended
//	POST /v1/session/files         list or describe the files of a site
//	POST /v1/session/down          end the session and wait for its cleanup
//
// The queue of "zorilla slurm" serves these on slurm/QUEUE/queue.sock (package slurm):
//
//	POST /v1/queue/jobs            sbatch: add a job and return its number
//	POST /v1/queue/wait            sbatch --wait: wait for a job's exit status
//	POST /v1/queue/run      stream srun: add a job and send its output
//	POST /v1/queue/cancel          scancel
//	POST /v1/queue/signal          scancel --signal
//	POST /v1/queue/hold            scontrol hold and scontrol release
//	POST /v1/queue/flush           squeue and sacct: bring the job log up to date
//	GET  /v1/queue/hosts           sinfo
//
// A [Route] or [StreamRoute] constant names the method, the path and both body types, so the compiler
// checks that client and server agree. The handlers form an [API], which is a plain [net/http.Handler].
//
// # Requests and replies
//
// A connection carries one request. The first line of a POST body is the request in JSON. The reply
// is one JSON value, or an error status with an [Error] as its body.
//
// The reply of a stream route is a sequence of JSON lines. Events have the same form as in
// "zorilla run --json". The other lines are listed below. The client may keep the request body open
// and send lines of its own on it.
//
//	client                                       server
//	                                   ◄──       event, event, ...
//	                                   ◄──       skipped    the client was too slow for some output
//	                                   ◄──       question   a password prompt, or packages to prepare
//	answer                             ──►
//	                                   ◄──       withdrawn  the question needs no answer any more
//	stop   gracefully, or at once      ──►
//	                                   ◄──       result or error, always the last line
//
// File names, arguments and passwords need not be UTF-8, but JSON strings must be. In requests,
// replies and questions, a byte that is not valid UTF-8 is therefore written as U+FFFD and two
// hexadecimal digits. Output is written in base64. Both arrive byte for byte.
//
// # Connections to workers
//
// [RunClient.DialWorker] and [RunClient.Forward] use a second socket of the run, access.sock, which does
// not speak HTTP. It carries the protocol of package pilot/access, which the launcher only relays to a pilot.
//
// # Access
//
// The API has no authentication. [Listen] gives the socket mode 0600, and all sockets are in private
// directories, so the kernel admits only their owner. Any other listener must authenticate its clients.
package control
