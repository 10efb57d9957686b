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

// errorCodesByName maps the names of Kafka's errors to their codes.
var errorCodesByName = func() map[string]int16 {
	// NOT_LEADER_OR_FOLLOWER has had this name since Kafka 2.6
	all := map[string]int16{"NONE": 0, "NOT_LEADER_OR_FOLLOWER": 6}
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
	code, ok := errorCodesByName[name]
	if n, err := strconv.ParseInt(name, 10, 16); err == nil {
		code = int16(n)
		name = errorName(code)
	} else if !ok {
		known := slices.Clone(fetchErrors)
		for _, c := range Codes() {
			known = append(known, c.Name)
		}
		near, _ := settings.Closest(name, known)
		return settings.InvalidValuef("the nearest possible error is "+near, "Kafka has no error %q", b)
	}

	if code == 0 {
		return settings.InvalidValuef("write an error, as in INVALID_RECORD_STATE",
			"a rule cannot fake success, because the client would forget the record")
	}

	e.name = name
	e.code = code
	return nil
}

// errorName returns Kafka's present name for an error, or its number if it has none yet.
func errorName(code int16) string {
	if code == errorCodesByName["NOT_LEADER_OR_FOLLOWER"] {
		return "NOT_LEADER_OR_FOLLOWER"
	}
	if known := kerr.TypedErrorForCode(code); known != nil && known.Code == code {
		return known.Message
	}
	return strconv.Itoa(int(code))
}

// The scope of an error is where it can appear: for the acknowledgements of one partition, or for the whole request.
// Request means that the broker never sees the request, response that it does.
const (
	scopePartitionRequest = 1 << iota
	scopePartitionResponse
	scopeTopLevelRequest
	scopeTopLevelResponse
	scopeFetchOnly // not in responses to ShareAcknowledge
	scopeHeartbeat // in responses to ShareGroupHeartbeat, after the broker has handled it
)

// shareErrors lists the errors that brokers return to requests of share groups, and where each can appear. It
// follows the source of Kafka 4.4.0. FENCED_STATE_EPOCH was not found there, but clients handle it.
var shareErrors = []struct {
	errorCode
	where int
}{
	{errorCode{name: "INVALID_RECORD_STATE", code: 121}, scopePartitionRequest | scopePartitionResponse},
	{
		errorCode{name: "INVALID_REQUEST", code: 42},
		scopePartitionRequest | scopePartitionResponse | scopeTopLevelRequest | scopeHeartbeat,
	},
	{errorCode{name: "FENCED_STATE_EPOCH", code: 124}, scopePartitionRequest | scopePartitionResponse},
	{errorCode{name: "GROUP_ID_NOT_FOUND", code: 69}, scopePartitionRequest | scopePartitionResponse | scopeHeartbeat},
	{errorCode{name: "TOPIC_AUTHORIZATION_FAILED", code: 29}, scopePartitionRequest | scopeHeartbeat},
	{errorCode{name: "UNKNOWN_TOPIC_OR_PARTITION", code: 3}, scopePartitionRequest},
	{errorCode{name: "UNKNOWN_TOPIC_ID", code: 100}, scopePartitionRequest},
	{errorCode{name: "NOT_LEADER_OR_FOLLOWER", code: 6}, scopePartitionRequest},
	{errorCode{name: "FENCED_LEADER_EPOCH", code: 74}, scopePartitionRequest},
	{errorCode{name: "KAFKA_STORAGE_ERROR", code: 56}, scopePartitionRequest},
	{errorCode{name: "GROUP_AUTHORIZATION_FAILED", code: 30}, scopeTopLevelRequest | scopeHeartbeat},
	{errorCode{name: "UNSUPPORTED_VERSION", code: 35}, scopeTopLevelRequest | scopeHeartbeat},
	{errorCode{name: "SHARE_SESSION_NOT_FOUND", code: 122}, scopeTopLevelRequest},
	{errorCode{name: "INVALID_SHARE_SESSION_EPOCH", code: 123}, scopeTopLevelRequest},
	{errorCode{name: "SHARE_SESSION_LIMIT_REACHED", code: 133}, scopeTopLevelRequest | scopeFetchOnly},
	{
		errorCode{name: "UNKNOWN_SERVER_ERROR", code: -1},
		scopePartitionRequest | scopePartitionResponse | scopeTopLevelResponse | scopeHeartbeat,
	},
	{errorCode{name: "FENCED_MEMBER_EPOCH", code: 110}, scopeHeartbeat},
	{errorCode{name: "UNKNOWN_MEMBER_ID", code: 25}, scopeHeartbeat},
	{errorCode{name: "GROUP_MAX_SIZE_REACHED", code: 81}, scopeHeartbeat},
	{errorCode{name: "COORDINATOR_LOAD_IN_PROGRESS", code: 14}, scopeHeartbeat},
	{
		errorCode{name: "COORDINATOR_NOT_AVAILABLE", code: 15},
		scopePartitionRequest | scopePartitionResponse | scopeHeartbeat,
	},
	{errorCode{name: "NOT_COORDINATOR", code: 16}, scopeHeartbeat},
}

func errorScopeBit(phase Phase, topLevel bool) int {
	scope := scopePartitionRequest
	if topLevel {
		scope = scopeTopLevelRequest
	}
	return scope << phase
}

// explainUninjectableError returns why a rule cannot inject an error even with force, and what to write instead. Both
// are empty if it can.
func explainUninjectableError(e errorCode, api API, phase Phase, topLevel bool) (problem, hint string) {
	switch t, known := traitsByAPI[api]; {
	case api == ShareGroupHeartbeat && !topLevel:
		return "a heartbeat has no acknowledgements", "write top_level_error instead of error"
	case api == ShareGroupHeartbeat && phase == OnRequest:
		return "a heartbeat that the broker never sees has no response",
			"write phase: response, or do: {disconnect: true}"
	case !api.isShareAPI() && !known:
		return "ackproxy cannot put an error into a response to " + api.String(), "write delay or disconnect"
	case e.name == t.successError:
		return "a rule cannot fake success, and clients take " + e.name + " for success", "write another error"
	}

	return "", ""
}

// explainUnrealisticError returns why brokers never send an error for this API and scope, and what to write instead.
// Both are empty if they do.
func explainUnrealisticError(e errorCode, api API, phase Phase, topLevel bool) (problem, hint string) {
	if api.isShareAPI() {
		return explainUnrealisticShareError(e, api, phase, topLevel)
	}

	t := traitsByAPI[api]
	other := OnResponse - phase
	switch possible := strings.Join(t.errorsInPhase(phase), ", "); {
	case t.brokerSendsError(e, phase):
		return "", ""
	case t.brokerSendsError(e, other):
		return fmt.Sprintf("brokers return %s for %s only in the phase %s", e.name, api, other),
			fmt.Sprintf("write phase: %s, or one of %s", other, possible)
	default:
		return fmt.Sprintf("brokers are not known to return %s for %s", e.name, api), "write one of " + possible
	}
}

func explainUnrealisticShareError(e errorCode, api API, phase Phase, topLevel bool) (problem, hint string) {
	scope := errorScopeBit(phase, topLevel)
	i := slices.IndexFunc(shareErrors, func(l struct {
		errorCode
		where int
	}) bool {
		return l.code == e.code
	})

	if api == ShareGroupHeartbeat {
		scope = scopeHeartbeat
	}

	neverReturned := i < 0 ||
		(api != ShareGroupHeartbeat && shareErrors[i].where == scopeHeartbeat) ||
		(scope == scopeHeartbeat && shareErrors[i].where&scopeHeartbeat == 0)
	switch {
	case i < 0 && api != ShareGroupHeartbeat && isFetchError(e):
		return e.name + " is an error for the fetch of a partition, not for acknowledgements or a whole request",
			"write fetch_error, or one of " + listAllowedErrors(api, scope)
	case neverReturned:
		return fmt.Sprintf("brokers never return %s for %s: %s", e.name, api, explainWhyNotAShareError(e.code)),
			"write one of " + listAllowedErrors(api, scope)
	case shareErrors[i].where&scopeFetchOnly != 0 && api != ShareFetch:
		return e.name + " is returned only for ShareFetch, which opens sessions", "write match: {api: ShareFetch}"
	case shareErrors[i].where&scope != 0:
		return "", ""
	case shareErrors[i].where&errorScopeBit(phase, !topLevel) != 0 && topLevel:
		return e.name +
			" is an error for a partition, not for a whole request", "write error instead of top_level_error"
	case shareErrors[i].where&errorScopeBit(phase, !topLevel) != 0:
		return e.name +
			" is an error for a whole request, not for a partition", "write top_level_error instead of error"
	case phase == OnResponse:
		return "a broker that returns " + e.name + " has not applied the request", "write phase: request, or one of " +
			listAllowedErrors(api, scope)
	}

	return e.name + " means that the broker failed while it handled the request", "write phase: response, or one of " +
		listAllowedErrors(api, scope)
}

func listAllowedErrors(api API, scope int) string {
	var all []string
	for _, l := range shareErrors {
		if l.where&scope != 0 && (l.where&scopeFetchOnly == 0 || api == ShareFetch) {
			all = append(all, l.name)
		}
	}
	return strings.Join(all, ", ")
}

func explainWhyNotAShareError(code int16) string {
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
	for _, l := range shareErrors {
		for _, topLevel := range []bool{false, true} {
			for _, phase := range []Phase{OnRequest, OnResponse} {
				for api := ShareFetch; api <= ShareGroupHeartbeat; api++ {
					c := Code{Name: l.name, API: api, Phase: phase, Whole: topLevel}
					never, _ := explainUninjectableError(l.errorCode, api, phase, topLevel)
					if problem, _ := explainUnrealisticError(l.errorCode, api, phase, topLevel); never+problem == "" {
						all = append(all, c)
					}
				}
			}
		}
	}

	for _, api := range slices.Sorted(maps.Keys(traitsByAPI)) {
		for _, phase := range []Phase{OnRequest, OnResponse} {
			for _, name := range traitsByAPI[api].errorsInPhase(phase) {
				all = append(all, Code{Name: name, API: api, Phase: phase, Whole: traitsByAPI[api].matchKeys == nil})
			}
		}
	}
	return all
}
