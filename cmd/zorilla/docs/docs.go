// Package docs embeds the user guide, so that "zorilla help TOPIC" works without the repository.
//
// Each Markdown file in this directory is a topic, and README.md is the index. The tests of cmd/zorilla
// check the pages. They run every block of commands that is marked "sh", unless one of these words follows:
//
//	remote       the commands need another machine; TestGuideRemoteCommands runs them against the testbed
//	manual       the commands are interactive, take minutes, or install something
//	needs=NAME   the commands run only where that program is installed and packages may be downloaded
//	fails        the commands run, and the last one must fail
//
// The pages in the first section of the index teach a few rules, in at most 1,000 words each. Exceptions belong
// on a reference page. State each fact once, and leave out what an error message explains.
//
// Parts of the reference pages are generated from the code. To update them, run:
//
//	ZORILLA_REWRITE=1 go test ./cmd/zorilla -run TestGuideReference
package docs

import (
	"embed"
	"strings"
)

//go:embed *.md
var pages embed.FS

// Index is the name of the page that lists all topics.
const Index = "README"

// Page returns the Markdown text of a topic, or of [Index]. It reports false if there is no such page.
func Page(topic string) (text string, ok bool) {
	data, err := pages.ReadFile(topic + ".md")
	return string(data), err == nil
}

// Topics returns the names of all pages except the index, in alphabetical order.
func Topics() []string {
	entries, _ := pages.ReadDir(".") // cannot fail for the root of an embedded file system
	var topics []string
	for _, e := range entries {
		if name := strings.TrimSuffix(e.Name(), ".md"); name != Index {
			topics = append(topics, name)
		}
	}
	return topics
}
