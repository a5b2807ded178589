package check

import (
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A Question is a setting of a site, such as its queue or account, for which only the user can choose the
// value.
type Question struct {
	Key      string
	Choices  []string // the valid values; empty if the scheduler does not list them
	Default  string   // the value that the scheduler uses without the key, if that is known
	Required bool     // the site is not usable without the key
}

// Questions returns the choices that a scheduler offers and that the site has not made yet.
func Questions(site *sites.Site, q *QueueCheck) []Question {
	var list []Question
	queue := Question{Key: "queue"}
	for _, limit := range q.Queues {
		if limit.Usable {
			queue.Choices = append(queue.Choices, limit.Name)
		}
		if limit.Default {
			queue.Default = limit.Name
		}
	}
	queue.Required = queue.Default != "" && len(queue.Choices) > 0 && !slices.Contains(queue.Choices, queue.Default)
	if site.Queue == "" && (queue.Required || len(queue.Choices) > 1) {
		list = append(list, queue)
	}
	if site.Account == "" && (q.AccountNeeded || len(q.Accounts) > 1) {
		list = append(list, Question{Key: "account", Choices: q.Accounts, Required: q.AccountNeeded})
	}
	return list
}
