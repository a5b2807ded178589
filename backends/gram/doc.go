// Package gram submits jobs to a Globus GRAM5 gatekeeper: gram://host:2119/jobmanager-slurm. Such a site
// accepts jobs but offers no shell. Package gsi handles the certificates.
//
// Every request has its own TLS connection, and at most four are open at a time.
//
//	to the gatekeeper    a limited proxy and the job in RSL; it answers with the job's contact
//	to that contact      commit, status, renew, cancel, commit the end
//
// The gatekeeper authenticates as the host. The contact is the URL of a job manager, which runs under the
// user's account on another port and proves that it acts for the user.
//
// A job runs only after it is committed, and the backend commits it only after receiving its contact. A
// lost reply therefore never creates a second job. The site discards jobs that are not committed.
//
// The backend does nothing in the background. A status query also renews the job's proxy, restarts a job
// manager that has died, and lets the site remove a job that has ended.
//
// A job is /bin/sh with the script of package batch. GRAM can stage files only from a server that the
// client runs, so the script, including its files and input, is sent in an environment variable of the
// job. The variable is unset before anything runs. The site stores it in its own files until the job ends,
// so any secret in it should be valid only once.
//
// GRAM cannot list jobs or queues, and most job managers report no exit status.
package gram
