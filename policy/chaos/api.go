package chaos

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// API is a request type. UnmarshalText also accepts APIs that have no constant.
type API uint8

// The APIs of share groups.
const (
	ShareFetch API = iota
	ShareAcknowledge
	ShareGroupHeartbeat

	otherAPIs // any other API is this plus its key
)

// The other APIs that can fail with an error code.
const (
	Produce         = otherAPIs + API(kmsg.Produce)
	Metadata        = otherAPIs + API(kmsg.Metadata)
	FindCoordinator = otherAPIs + API(kmsg.FindCoordinator)
	InitProducerID  = otherAPIs + API(kmsg.InitProducerID)
	EndTxn          = otherAPIs + API(kmsg.EndTxn)
)

// String returns Kafka's name for the request.
func (a API) String() string {
	if a.isShareAPI() {
		return [...]string{"ShareFetch", "ShareAcknowledge", "ShareGroupHeartbeat"}[a]
	}
	return codec.Name(int16(a - otherAPIs))
}

func (a API) isShareAPI() bool { return a < otherAPIs }

// UnmarshalText reads Kafka's name for a request.
func (a *API) UnmarshalText(b []byte) error {
	var known []string
	for api := ShareFetch; api.String() != ""; api++ {
		known = append(known, api.String())
		if !strings.EqualFold(api.String(), strings.TrimSpace(string(b))) {
			continue
		}
		if api == otherAPIs+API(codec.KeyAddRaftVoter) {
			return settings.InvalidValuef("write another API",
				"AddRaftVoter gets no faults, because its key may also carry acknowledgements")
		}
		*a = api
		return nil
	}

	near, _ := settings.Closest(string(b), known)
	return settings.InvalidValuef("the nearest is "+near, "Kafka has no API %q", b)
}

// apiTraits describes an API outside share groups.
type apiTraits struct {
	matchKeys         []string // keys of Match that apply to the API, besides the keys that select a client
	errorsBeforeApply []string // errors of a broker that has not applied the request
	errorsAfterApply  []string // errors of a broker that has applied it
	// errors that leave open whether the request was applied, and errors of read-only requests
	errorsInEitherPhase []string
	successError        string // an error that clients take for success
}

// traitsByAPI has the APIs outside share groups that can fail with an error code.
var traitsByAPI = map[API]apiTraits{
	Produce: {
		matchKeys: []string{"topic", "partitions"},
		errorsBeforeApply: strings.Fields(`NOT_ENOUGH_REPLICAS MESSAGE_TOO_LARGE RECORD_LIST_TOO_LARGE CORRUPT_MESSAGE INVALID_RECORD INVALID_TIMESTAMP
			INVALID_TOPIC_EXCEPTION INVALID_REQUIRED_ACKS UNKNOWN_TOPIC_ID UNSUPPORTED_FOR_MESSAGE_FORMAT TOPIC_AUTHORIZATION_FAILED
			TRANSACTIONAL_ID_AUTHORIZATION_FAILED OUT_OF_ORDER_SEQUENCE_NUMBER INVALID_PRODUCER_EPOCH INVALID_PRODUCER_ID_MAPPING
			INVALID_TXN_STATE CONCURRENT_TRANSACTIONS TRANSACTION_ABORTABLE`),
		errorsAfterApply:    strings.Fields(`NOT_ENOUGH_REPLICAS_AFTER_APPEND`),
		errorsInEitherPhase: strings.Fields(`REQUEST_TIMED_OUT NOT_LEADER_OR_FOLLOWER UNKNOWN_TOPIC_OR_PARTITION KAFKA_STORAGE_ERROR UNKNOWN_SERVER_ERROR`),
		successError:        "DUPLICATE_SEQUENCE_NUMBER",
	},
	Metadata: {
		matchKeys: []string{"topic"},
		errorsInEitherPhase: strings.Fields(`UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_ID LEADER_NOT_AVAILABLE INVALID_TOPIC_EXCEPTION
			TOPIC_AUTHORIZATION_FAILED INVALID_REQUEST UNKNOWN_SERVER_ERROR`),
	},
	FindCoordinator: {
		matchKeys: []string{"group"},
		errorsInEitherPhase: strings.Fields(`COORDINATOR_NOT_AVAILABLE GROUP_AUTHORIZATION_FAILED TRANSACTIONAL_ID_AUTHORIZATION_FAILED INVALID_REQUEST
			UNKNOWN_SERVER_ERROR`),
	},
	InitProducerID: {
		errorsBeforeApply: strings.Fields(`CLUSTER_AUTHORIZATION_FAILED TRANSACTIONAL_ID_AUTHORIZATION_FAILED INVALID_TRANSACTION_TIMEOUT PRODUCER_FENCED
			INVALID_PRODUCER_EPOCH INVALID_REQUEST UNSUPPORTED_VERSION`),
		errorsInEitherPhase: transactionLogErrors,
	},
	EndTxn: {
		errorsBeforeApply: strings.Fields(`TRANSACTIONAL_ID_AUTHORIZATION_FAILED PRODUCER_FENCED INVALID_PRODUCER_EPOCH INVALID_PRODUCER_ID_MAPPING
			INVALID_TXN_STATE TRANSACTION_ABORTABLE INVALID_REQUEST`),
		errorsInEitherPhase: transactionLogErrors,
	},
}

var transactionLogErrors = strings.Fields(`COORDINATOR_NOT_AVAILABLE NOT_COORDINATOR COORDINATOR_LOAD_IN_PROGRESS CONCURRENT_TRANSACTIONS
	UNKNOWN_SERVER_ERROR`)

// errorsInPhase returns the errors that brokers send in a phase.
func (t apiTraits) errorsInPhase(phase Phase) []string {
	if phase == OnRequest {
		return slices.Concat(t.errorsBeforeApply, t.errorsInEitherPhase)
	}
	return slices.Concat(t.errorsAfterApply, t.errorsInEitherPhase)
}

func (t apiTraits) brokerSendsError(e errorCode, phase Phase) bool {
	return slices.ContainsFunc(t.errorsInPhase(phase), func(name string) bool {
		return errorCodesByName[name] == e.code
	})
}

// checkKeysFitAPIs refuses keys that have no meaning for one of the rule's APIs. Such a rule would match nothing, or
// too much.
func (r *Rule) checkKeysFitAPIs(errs *settings.Mistakes, key string) {
	match := &r.Match
	for _, api := range match.API {
		if api.isShareAPI() {
			continue
		}

		usable := append(slices.Clone(traitsByAPI[api].matchKeys), "client_id", "principal", "source")
		for _, field := range []struct {
			name string
			set  bool
		}{
			{"group", match.Group != nil}, {"topic", match.Topic != nil}, {"partitions", match.Partitions != nil},
			{"member", match.Member != nil},
			{"offsets", match.Offsets != nil}, {"type", match.Type != nil},
			{"acknowledgements", match.Acknowledgements == acksPresent},
		} {
			if field.set && !slices.Contains(usable, field.name) {
				errs.Add(key+".match", api.String()+" cannot be selected by "+field.name,
					"select it by "+strings.Join(usable, ", "))
				return
			}
		}

		if r.Do.Hold > 0 {
			errs.Add(key+".do.hold", api.String()+" has no lock to wait for", "write delay")
			return
		}
	}
}
