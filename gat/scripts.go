package gat

import _ "embed"

// ScratchScript defines two functions for scripts that need a directory for temporary
// files at a site. The notes on [RemoveScript] apply to it too.
//
// "gat_open DIR" prints why another user could replace files that are created in DIR,
// and nothing if nobody can. It checks every directory and link on the way to DIR, by the
// rules of disk.CheckParent in package staging/disk. It needs readlink for links.
//
// "gat_temp" prints $TMPDIR if gat_open accepts it, and otherwise /tmp.
//
//go:embed scratch.sh
var ScratchScript string

// RemoveScript defines the function gat_remove for scripts that run at sites: the only
// way in which they remove a directory with what is in it, for programs mount things in
// their directories. It needs no more than /bin/sh and POSIX commands. Its names begin
// with gat_.
//
//go:embed remove.sh
var RemoveScript string
