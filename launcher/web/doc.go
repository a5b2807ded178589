// Package web shows runs in a browser: live from a [Server], or afterwards in one file ([Report]).
//
// Both use the same page, which is built from the files in the directory assets. It is plain JavaScript
// without a build step, and draws the views of package view. The live page polls the server for them. A report
// has them embedded.
//
// # Routes
//
// Every path starts with the server's token. A reply is JSON unless noted. An error is
// {"error": TEXT, "failures": PARTS}, as in the events.
//
//	GET  /TOKEN/                                      the page
//	GET  /TOKEN/api/runs                              all runs, with one entry for each sweep
//	GET  /TOKEN/api/runs/RUN                          the overview
//	GET  /TOKEN/api/runs/RUN/network                  ?open=SITE
//	GET  /TOKEN/api/runs/RUN/timeline                 ?from= &to= &buckets=
//	GET  /TOKEN/api/runs/RUN/tasks                    ?selector= &state= &site= &param.NAME= &failure= &text= &sort= &order=desc &offset= &limit=
//	GET  /TOKEN/api/runs/RUN/tasks/N                  one task with the end of its output
//	GET  /TOKEN/api/runs/RUN/tasks/N/files/PATH       the content of a file
//	GET  /TOKEN/api/runs/RUN/results                  ?metric=
//	GET  /TOKEN/api/runs/RUN/efficiency
//	GET  /TOKEN/api/runs/RUN/provenance
//	POST /TOKEN/api/runs/RUN/cancel
//	POST /TOKEN/api/runs/RUN/plan-rerun               ?outdated=repeat|keep; what a rerun would do, as a [RerunReply]
//	POST /TOKEN/api/runs/RUN/rerun                    ?outdated=repeat|keep; the reply names the new run, if there is one
//	POST /TOKEN/api/runs/RUN/tasks/plan-cancel        ?selector=; which tasks would be cancelled, as a [CancelReply]
//	POST /TOKEN/api/runs/RUN/tasks/cancel             ?selector=
//	POST /TOKEN/api/runs/RUN/tasks/plan-rerun         ?selector=; like plan-rerun
//	POST /TOKEN/api/runs/RUN/tasks/rerun              ?selector=; like rerun
//
// A query has selector= once for each word of a selector. The actions on tasks need at least one.
//
// Any run of a sweep stands for its newest run, except when the whole run is cancelled.
//
// With ?partial=1, a request does not wait until the whole record of a large run has been read.
//
// # Security
//
// The server listens on loopback, which the other users of a machine can reach. The token keeps them out. It is
// in the path and not in a cookie, because browsers send cookies to every port of a host, including a port of
// another user. The checks of Host and Origin keep out other web sites.
//
// Output, file names and host names come from other machines. The page inserts them only as text, and its
// content security policy allows only its own script. Files are served as downloads, except for raster images.
package web
