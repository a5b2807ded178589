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

// RemoveScript defines the shell function gat_remove for scripts that run at sites. Those scripts must use
// it for every recursive removal, because programs may have mounted file systems inside their directories.
// It needs only /bin/sh and POSIX commands. All names that it defines begin with gat_.
//
//go:embed remove.sh
var RemoveScript string
