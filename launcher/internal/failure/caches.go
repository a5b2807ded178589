package failure

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A cache is a directory in which a library keeps the models or data sets that it has downloaded.
type cache struct {
	name     string
	failure  *lazyregexp.Regexp // matches the library's error when it can neither find nor download an item
	variable string             // the variable that sets the directory
	fallback func() string      // returns the directory if the variable is not set
	dst      string             // the directory at a worker
	offline  string             // K=V that stops the library from looking for newer versions; may be empty
	// itemName returns the name by which programs ask for an entry of the directory. If it is nil, the whole
	// directory is sent.
	itemName func(entry string) string
}

var caches = []cache{
	{
		name:     "Hugging Face",
		failure:  lazyregexp.New(`LocalEntryNotFoundError|OfflineModeIsEnabled|couldn't connect to '?https://huggingface\.co|host='huggingface\.co'`),
		variable: "HF_HUB_CACHE",
		// The parent of this directory holds the user's token.
		fallback: func() string { return filepath.Join(cmp.Or(os.Getenv("HF_HOME"), inUserCache("huggingface")), "hub") },
		dst:      "zorilla-huggingface",
		offline:  "HF_HUB_OFFLINE=1",
		itemName: repositoryName,
	},
	{
		name:     "PyTorch",
		failure:  lazyregexp.New(`(?s)torch/hub\.py.*(URLError|no internet connection)`),
		variable: "TORCH_HOME",
		fallback: func() string { return inUserCache("torch") },
		dst:      "zorilla-torch",
	},
	{
		name:     "NLTK",
		failure:  lazyregexp.New(`use the NLTK Downloader`),
		variable: "NLTK_DATA",
		fallback: func() string { return inHome("nltk_data") },
		dst:      "zorilla-nltk",
	},
	{
		name:     "scikit-learn",
		failure:  lazyregexp.New(`(?s)sklearn/datasets/.*URLError`),
		variable: "SCIKIT_LEARN_DATA",
		fallback: func() string { return inHome("scikit_learn_data") },
		dst:      "zorilla-sklearn",
	},
}

// repositoryName returns "bert" for the entry "models--google--bert". Some libraries add the owner themselves.
func repositoryName(entry string) string {
	parts := strings.Split(entry, "--")
	if len(parts) < 2 {
		return ""
	}
	return parts[len(parts)-1]
}

func inHome(name string) string {
	home, _ := os.UserHomeDir() // without a home directory, the cache does not exist
	return filepath.Join(home, name)
}

// inUserCache returns a path in ~/.cache, which these libraries use on every operating system.
func inUserCache(name string) string {
	return filepath.Join(cmp.Or(os.Getenv("XDG_CACHE_HOME"), inHome(".cache")), name)
}

// explain returns the warning about an item that a host could not download, or "" if this machine has no such cache.
// The hint sends the items that the program mentions. It sends all of them if the program mentions none, or if the
// user has already followed a hint.
func (c cache) explain(job Job) string {
	first, _, _ := strings.Cut(os.Getenv(c.variable), string(filepath.ListSeparator))
	dir := cmp.Or(first, c.fallback())
	entries, _ := os.ReadDir(dir) // an unreadable cache cannot be sent
	if len(entries) == 0 {
		return ""
	}

	var flags []string
	if c.itemName != nil && !job.sets(c.variable) {
		for _, e := range entries {
			if name := c.itemName(e.Name()); name != "" && job.Mentions(name) {
				flags = append(flags, inputFlag(filepath.Join(dir, e.Name()), c.dst+"/"+e.Name()+":ro"))
			}
		}
	}
	if len(flags) == 0 {
		flags = append(flags, inputFlag(dir, c.dst+":ro"))
	}

	flags = append(flags, "--env "+c.variable+"="+c.dst)
	if c.offline != "" {
		flags = append(flags, "--env "+c.offline)
	}
	verb := "add "
	if job.sets(c.variable) {
		verb = "replace the flags for this cache with "
	}
	return hint.Add("the program needs a download of "+c.name+" that the host lacks",
		"to send your own copy, "+verb+strings.Join(flags, " "))
}
