// Package unicore submits jobs to a UNICORE server through its REST API: unicore://USER@HOST:PORT/SITE.
// Options in the URL name the files that hold the user's credential.
//
// A submission has three steps:
//
//	POST jobs                    creates a job that waits for its files
//	PUT  storages/DIR/files/...  uploads the script of package batch
//	POST jobs/ID/actions/start   starts the job
//
// Only the last step runs anything, and it is idempotent, so a lost response never creates a second running
// job. UNICORE pastes a job's arguments and environment into a shell script without quoting. The job
// description therefore has neither, and runs the uploaded script, which removes itself.
//
// The server keeps an ended job and its directory. The backend deletes both when it sees that the job has
// ended.
//
// A login can also run commands on the site's login node. The first command starts a job of the type
// on_login_node, the relay, and the server's forward-port carries each command's streams to it. Package shell
// builds the rest on that. A site may refuse either feature; commands then fail with [gat.ErrForwarding],
// and jobs still work. The login records the relay in the target's [gat.ShellLedger], and deletes it when the
// login is closed.
package unicore
