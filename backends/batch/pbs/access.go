package pbs

import (
	"slices"
	"strings"
)

// whyForbidden says why a queue with the given attributes takes no job from the user, or returns "". It follows svr_chkque
// in OpenPBS's svr_jobfunc.c.
func whyForbidden(queue map[string]string, user string, groups []string) string {
	isInGroup := func(name string, _ bool) bool { return slices.Contains(groups, name) }

	// An entry may be limited to some hosts. The server's name for this host is unknown, so such an entry only ever admits.
	isUser := func(entry string, admits bool) bool {
		name, _, hasHost := strings.Cut(entry, "@")
		return name == user && (admits || !hasHost)
	}

	switch {
	case queue["from_route_only"] == "True":
		return "takes jobs only from a routing queue"
	case queue["acl_user_enable"] == "True" && !listAdmits(queue["acl_users"], isUser):
		return "only for the users " + queue["acl_users"]
	case queue["acl_group_enable"] == "True" && !listAdmits(queue["acl_groups"], isInGroup):
		return "only for the groups " + queue["acl_groups"]
	}
	return ""
}

// listAdmits evaluates an access control list, as acl_check in attr_fn_acl.c does. The first entry that matches counts,
// and denies if it starts with a minus. A sign without a name decides for those whom no entry matches.
func listAdmits(list string, matches func(name string, admits bool) bool) bool {
	admitsOthers := false
	for entry := range strings.SplitSeq(list, ",") {
		entry = strings.TrimSpace(entry)
		admits := !strings.HasPrefix(entry, "-")
		name := strings.TrimLeft(entry, "+-")
		switch {
		case entry == "": // the list is empty
		case name == "":
			admitsOthers = admits
		case matches(name, admits):
			return admits
		}
	}
	return admitsOthers
}
