package gat

import _ "embed"

// EnterScript defines the shell function gat_enter. It is the only way in which a script may enter a directory that it,
// or an earlier script, has created at a site. Another user may have created that path again since. The notes on
// [RemoveScript] apply to it too.
//
// "gat_enter DIR" changes into DIR, and then checks that "." belongs to the user, that no one else has access to it, and
// that the last element of DIR is not a link. A setgid bit is allowed. If a check fails, it changes to / and returns 1.
// DIR is an absolute path or starts with "./", and does not end with a slash.
//
// After the call, the script must use relative names, and "cd -P" instead of "cd", which resolves $PWD again.
// It must run no program while its current directory is one that others can write to, such as /tmp. An empty element of
// $PATH or $LD_LIBRARY_PATH stands for that directory.
//
//go:embed enter.sh
var EnterScript string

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
