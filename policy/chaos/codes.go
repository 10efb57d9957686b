package chaos

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// errorCode is a Kafka error. The zero value is no error.
type errorCode struct {
	name string
	code int16
}

// names maps the names of Kafka's errors to their codes.
var names = func() map[string]int16 {
	all := map[string]int16{"NONE": 0, "NOT_LEADER_OR_FOLLOWER": 6} // NOT_LEADER_OR_FOLLOWER has had this name since Kafka 2.6
	for code := int16(-1); code < 256; code++ {
		if e := kerr.TypedErrorForCode(code); e != nil && e.Code == code {
			all[e.Message] = code
		}
	}
	return all
}()

// UnmarshalText reads the name of an error, in any letter case, or its number.
func (e *errorCode) UnmarshalText(b []byte) error {
	name := strings.ToUpper(strings.TrimSpace(string(b)))
	code, ok := names[name]
	if n, err := strconv.ParseInt(name, 10, 16); err == nil {
		code = int16(n)
		name = errorName(code)
	} else if !ok {
		known := slices.Clone(fetchErrors)
		for _, c := range Codes() {
			known = append(known, c.Name)
		}
		near, _ := settings.Closest(name, known)
		return settings.Bad("the nearest possible error is "+near, "Kafka has no error %q", b)
	}
	if code == 0 {
		return settings.Bad("write an error, as in INVALID_RECORD_STATE", "a rule cannot fake success, because the client would forget the record")
	}
	e.name = name
	e.code = code
	return nil
}

// errorName returns Kafka's present name for an error, or its number if it has none yet.
func errorName(code int16) string {
	if code == names["NOT_LEADER_OR_FOLLOWER"] {
		return "NOT_LEADER_OR_FOLLOWER"
	}
	if known := kerr.TypedErrorForCode(code); known != nil && known.Code == code {
		return known.Message
	}
	return strconv.Itoa(int(code))
}

// The scope of an error is where it can appear: for the acknowledgements of one partition, or for the whole request. Request means that the broker never sees the request, response that it does.
const (
	partitionRequest = 1 << iota
	partitionResponse
	wholeRequest
	wholeResponse
	fetchOnly // not in responses to ShareAcknowledge
	heartbeat // in responses to ShareGroupHeartbeat, after the broker has handled it
)

// legal lists the errors that brokers return to requests of share groups, and where each can appear.
var legal = []struct {
	errorCode
	where int
}{
	{errorCode{"INVALID_RECORD_STATE", 121}, partitionRequest | partitionResponse},
	{errorCode{"INVALID_REQUEST", 42}, partitionRequest | partitionResponse | wholeRequest | heartbeat},
	{errorCode{"FENCED_STATE_EPOCH", 124}, partitionRequest | partitionResponse},
	{errorCode{"GROUP_ID_NOT_FOUND", 69}, partitionRequest | partitionResponse | heartbeat},
	{errorCode{"TOPIC_AUTHORIZATION_FAILED", 29}, partitionRequest | heartbeat},
	{errorCode{"UNKNOWN_TOPIC_OR_PARTITION", 3}, partitionRequest},
	{errorCode{"UNKNOWN_TOPIC_ID", 100}, partitionRequest},
	{errorCode{"NOT_LEADER_OR_FOLLOWER", 6}, partitionRequest},
	{errorCode{"FENCED_LEADER_EPOCH", 74}, partitionRequest},
	{errorCode{"KAFKA_STORAGE_ERROR", 56}, partitionRequest},
	{errorCode{"GROUP_AUTHORIZATION_FAILED", 30}, wholeRequest | heartbeat},
	{errorCode{"UNSUPPORTED_VERSION", 35}, wholeRequest | heartbeat},
	{errorCode{"SHARE_SESSION_NOT_FOUND", 122}, wholeRequest},
	{errorCode{"INVALID_SHARE_SESSION_EPOCH", 123}, wholeRequest},
	{errorCode{"SHARE_SESSION_LIMIT_REACHED", 133}, wholeRequest | fetchOnly},
	{errorCode{"UNKNOWN_SERVER_ERROR", -1}, partitionRequest | partitionResponse | wholeResponse | heartbeat},
	{errorCode{"FENCED_MEMBER_EPOCH", 110}, heartbeat},
	{errorCode{"UNKNOWN_MEMBER_ID", 25}, heartbeat},
	{errorCode{"GROUP_MAX_SIZE_REACHED", 81}, heartbeat},
	{errorCode{"COORDINATOR_LOAD_IN_PROGRESS", 14}, heartbeat},
	{errorCode{"COORDINATOR_NOT_AVAILABLE", 15}, partitionRequest | partitionResponse | heartbeat},
	{errorCode{"NOT_COORDINATOR", 16}, heartbeat},
}

func place(phase Phase, whole bool) int {
	at := partitionRequest
	if whole {
		at = wholeRequest
	}
	return at << phase
}

// explainUninjectableError returns why a rule cannot inject an error even with force, and what to write instead. Both are empty if it can.
func impossible(e errorCode, api API, phase Phase, whole bool) (problem, hint string) {
	switch t, known := traits[api]; {
	case api == ShareGroupHeartbeat && !whole:
		return "a heartbeat has no acknowledgements", "write top_level_error instead of error"
	case api == ShareGroupHeartbeat && phase == OnRequest:
		return "a heartbeat that the broker never sees has no response", "write phase: response, or do: {disconnect: true}"
	case !api.share() && !known:
		return "ackproxy cannot put an error into a response to " + api.String(), "write delay or disconnect"
	case e.name == t.success:
		return "a rule cannot fake success, and clients take " + e.name + " for success", "write another error"
	}
	return "", ""
}

// explainUnrealisticError returns why brokers never send an error for this API and scope, and what to write instead. Both are empty if they do.
func illegal(e errorCode, api API, phase Phase, whole bool) (problem, hint string) {
	if api.share() {
		return illegalForShare(e, api, phase, whole)
	}
	t := traits[api]
	other := OnResponse - phase
	switch possible := strings.Join(t.errors(phase), ", "); {
	case t.sends(e, phase):
		return "", ""
	case t.sends(e, other):
		return fmt.Sprintf("brokers return %s for %s only in the phase %s", e.name, api, other), fmt.Sprintf("write phase: %s, or one of %s", other, possible)
	default:
		return fmt.Sprintf("brokers are not known to return %s for %s", e.name, api), "write one of " + possible
	}
}

func illegalForShare(e errorCode, api API, phase Phase, whole bool) (problem, hint string) {
	at := place(phase, whole)
	i := slices.IndexFunc(legal, func(l struct {
		errorCode
		where int
	}) bool {
		return l.code == e.code
	})
	if api == ShareGroupHeartbeat {
		at = heartbeat
	}
	neverReturned := i < 0 ||
		(api != ShareGroupHeartbeat && legal[i].where == heartbeat) ||
		(at == heartbeat && legal[i].where&heartbeat == 0)
	switch {
	case i < 0 && api != ShareGroupHeartbeat && isFetchError(e):
		return e.name + " is an error for the fetch of a partition, not for acknowledgements or a whole request", "write fetch_error, or one of " + choices(api, at)
	case neverReturned:
		return fmt.Sprintf("brokers never return %s for %s: %s", e.name, api, about(e.code)), "write one of " + choices(api, at)
	case legal[i].where&fetchOnly != 0 && api != ShareFetch:
		return e.name + " is returned only for ShareFetch, which opens sessions", "write match: {api: ShareFetch}"
	case legal[i].where&at != 0:
		return "", ""
	case legal[i].where&place(phase, !whole) != 0 && whole:
		return e.name + " is an error for a partition, not for a whole request", "write error instead of top_level_error"
	case legal[i].where&place(phase, !whole) != 0:
		return e.name + " is an error for a whole request, not for a partition", "write top_level_error instead of error"
	case phase == OnResponse:
		return "a broker that returns " + e.name + " has not applied the request", "write phase: request, or one of " + choices(api, at)
	}
	return e.name + " means that the broker failed while it handled the request", "write phase: response, or one of " + choices(api, at)
}

func choices(api API, at int) string {
	var all []string
	for _, l := range legal {
		if l.where&at != 0 && (l.where&fetchOnly == 0 || api == ShareFetch) {
			all = append(all, l.name)
		}
	}
	return strings.Join(all, ", ")
}

func about(code int16) string {
	switch code {
	case 1, 70, 71, 78:
		return "it concerns fetching from an offset, which share groups do not do"
	case 22, 25, 27, 110, 111, 112, 113:
		return "it concerns group membership, which is not part of these requests"
	case 14, 16:
		return "they report trouble with a coordinator as COORDINATOR_NOT_AVAILABLE"
	case 47, 48, 49, 50, 51, 52, 53, 59, 67, 90, 105, 120:
		return "it concerns producers and transactions"
	}
	return "it belongs to other requests"
}

// Code is an error that a broker can return to an API in one phase and scope.
type Code struct {
	Name  string
	API   API
	Phase Phase
	Whole bool // for the whole request, not for one partition
}

// Codes returns all errors that rules can use without force.
func Codes() (all []Code) {
	for _, l := range legal {
		for _, whole := range []bool{false, true} {
			for _, phase := range []Phase{OnRequest, OnResponse} {
				for api := ShareFetch; api <= ShareGroupHeartbeat; api++ {
					c := Code{l.name, api, phase, whole}
					never, _ := impossible(l.errorCode, api, phase, whole)
					if problem, _ := illegal(l.errorCode, api, phase, whole); never+problem == "" {
						all = append(all, c)
					}
				}
			}
		}
	}
	for _, api := range slices.Sorted(maps.Keys(traits)) {
		for _, phase := range []Phase{OnRequest, OnResponse} {
			for _, name := range traits[api].errors(phase) {
				all = append(all, Code{name, api, phase, traits[api].matches == nil})
			}
		}
	}
	return all
}
