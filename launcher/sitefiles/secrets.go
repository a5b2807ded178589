package sitefiles

import (
	"encoding/base64"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
)

// resolveScript prints the user's ID and home directory. It then reads existing paths that end with a zero byte, and
// prints each without symbolic links. It starts a process only for a path whose last element is a link.
const resolveScript = `# resolve links
printf '%s//\n' "$(id -u)" "$(cd -P "$HOME" 2>/dev/null && pwd)"
exec xargs -0 sh -c 'for p; do
	if [ -h "$p" ]; then real=$(readlink -f "$p" && echo .) || exit 255; real=${real%??}
	elif cd -P "${p%/*}/" 2>/dev/null; then real=${PWD%/}/${p##*/}
	else real=$p; fi
	printf "%s//\n" "$real"
done' sh
`

// searchScript reads paths that end with a zero byte, and prints "-PATH" for each regular file at or below them. It also
// prints "+PATH" for each of those that is smaller than $1 bytes, and contains one of the lines of $2.
const searchScript = `# search for keys
for tool in find grep; do command -v $tool >/dev/null || { echo "$tool is missing" >&2; exit 1; }; done
export LC_ALL=C limit="$1" markers="$2" search='grep -qsF -e "$markers" "$@" || exit 0
	for f; do if grep -qsF -e "$markers" "$f"; then printf "+%s//\n" "$f"; fi; done'
exec xargs -0 sh -c 'exec 2>/dev/null
	find "$@" -type f -exec printf "\055%s//\n" {} +
	find "$@" -type f -size "-${limit}c" -exec sh -c "$search" sh {} +
	exit 0' sh
`

// headsScript reads paths that end with a zero byte, and prints the first $1 bytes of each file in base64.
const headsScript = `# read the start of files
command -v base64 >/dev/null || { echo "base64 is missing" >&2; exit 1; }
export limit="$1"
exec xargs -0 sh -c 'for f; do head -c "$limit" "$f" 2>/dev/null | base64; printf ".//\n"; done' sh
`

// Resolved is the result of [Client.Resolve].
type Resolved struct {
	UID  int
	Home string            // without symbolic links; empty if the user has none
	Real map[string]string // the paths without symbolic links
}

// Resolve describes the user's account at a site, and resolves the symbolic links in clean paths. It must get at least one.
func (c Client) Resolve(site string, paths []string) (Resolved, error) {
	output, _, err := c.output(Query{Site: site, Op: opResolve, Input: pathList(paths)})
	if err != nil {
		return Resolved{}, err
	}

	list := records(output)
	if len(list) != 2+len(paths) {
		return Resolved{}, invalidAnswer(site, string(output))
	}
	uid, err := strconv.Atoi(list[0])
	if err != nil {
		return Resolved{}, invalidAnswer(site, list[0])
	}

	r := Resolved{UID: uid, Home: list[1], Real: make(map[string]string, len(paths))}
	for i, real := range list[2:] {
		if !path.IsAbs(real) || len(real) > maxPath {
			return Resolved{}, invalidAnswer(site, real)
		}
		r.Real[paths[i]] = path.Clean(real)
	}
	return r, nil
}

// Search returns the sorted regular files at or below some paths, and those of them that are secrets by their content. It
// follows no links.
//
// The site selects the files whose name or text suggests a secret. Only those are read, so that package [secret] decides.
func (c Client) Search(site string, paths []string) (files, secrets []string, err error) {
	if len(paths) == 0 {
		return nil, nil, nil
	}
	args := []string{strconv.Itoa(secret.MaxUnnamed + 1), strings.Join(secret.KeyMarkers(), "\n")}
	output, _, err := c.output(Query{Site: site, Op: opSearch, Args: args, Input: pathList(paths)})
	if err != nil {
		return nil, nil, err
	}

	var suspects []string
	for _, record := range records(output) {
		if len(record) < 2 || !path.IsAbs(record[1:]) || len(record) > maxPath {
			return nil, nil, invalidAnswer(site, record)
		}
		file := record[1:]
		if record[0] == '-' {
			files = append(files, file)
		}
		if record[0] == '+' || secret.SuggestsContent(file) {
			suspects = append(suspects, file)
		}
	}
	slices.Sort(files)
	slices.Sort(suspects)

	const batch = maxOutput / (2 * secret.MaxHead) // base64 needs less than twice the size
	for some := range slices.Chunk(slices.Compact(suspects), batch) {
		found, err := c.secretsAmong(site, some)
		if err != nil {
			return nil, nil, err
		}
		secrets = append(secrets, found...)
	}
	return files, secrets, nil
}

// secretsAmong reads files, and returns those that are secrets by their content.
func (c Client) secretsAmong(site string, files []string) (secrets []string, err error) {
	output, _, err := c.output(Query{Site: site, Op: opHeads, Args: []string{strconv.Itoa(secret.MaxHead)}, Input: pathList(files)})
	if err != nil {
		return nil, err
	}

	// Base64 may end a line with two slashes, but has no point.
	heads := strings.Split(string(output), "."+recordEnd)
	if len(heads) != len(files)+1 {
		return nil, invalidAnswer(site, "") // the answer may have a secret
	}
	for i, file := range files {
		content, err := base64.StdEncoding.DecodeString(heads[i])
		if err != nil {
			return nil, invalidAnswer(site, "")
		}
		if secret.NeedsContent(file, int64(len(content))) && secret.HasContent(file, content) {
			secrets = append(secrets, file)
		}
	}
	return secrets, nil
}

// pathList returns the input of a script that reads paths.
func pathList(paths []string) []byte { return []byte(strings.Join(paths, "\x00") + "\x00") }
