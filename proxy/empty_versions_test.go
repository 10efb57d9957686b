package proxy

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// Another proxy before the brokers may turn an API off by offering it in "versions 1 to 0". Clients are not offered
// such an API, and the log says why, also in a version of ApiVersions that the proxy reads only in part.
func TestEmptyRangeIsAMissingAPI(t *testing.T) {
	t.Parallel()
	for name, version := range map[string]int16{"known": 5, "newer": 6} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			answer := func(keys ...kmsg.ApiVersionsResponseApiKey) []byte {
				m := &kmsg.ApiVersionsResponse{Version: 5, FinalizedFeaturesEpoch: 1}
				m.ApiKeys = append(keys, kmsg.ApiVersionsResponseApiKey{
					ApiKey:     codec.KeyApiVersions,
					MaxVersion: version,
				})

				m.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{
					{Name: "share.version", MinVersionLevel: 1, MaxVersionLevel: 1},
				}

				if name == "newer" {
					return sized(append(reply(m, 1), "a new field"...))
				}
				return reply(m, 1)
			}

			d := connect(t, Config{}, nil)
			d.send(inVersion(request(&kmsg.ApiVersionsRequest{
				ClientSoftwareName:    "test",
				ClientSoftwareVersion: "1",
			}, 5, 1), version))

			d.write(d.broker, answer(
				kmsg.ApiVersionsResponseApiKey{ApiKey: codec.KeyShareFetch, MinVersion: 1, MaxVersion: 0},
				kmsg.ApiVersionsResponseApiKey{ApiKey: codec.KeyShareAcknowledge, MinVersion: 1, MaxVersion: 0},
			))

			d.expect(d.client, answer())
			if log := d.log.String(); !strings.Contains(log, "empty range of versions") ||
				strings.Contains(log, "Kafka 4.1") {
				t.Errorf("want a warning about the empty range, and none about the broker's release:\n%s", log)
			}
		})
	}
}

// The highest version of an empty range says nothing about the broker.
func TestNothingIsLearntFromAnEmptyRange(t *testing.T) {
	t.Parallel()
	m := apiVersions(4, shareVersionTxn)
	for i, k := range m.ApiKeys {
		if k.ApiKey == codec.KeyShareFetch || k.ApiKey == codec.KeyAddRaftVoter {
			m.ApiKeys[i].MinVersion = k.MaxVersion + 1
		}
	}

	s := stub(t, Config{TxnArm: ArmAuto})
	c := stubConn(s)
	asOffered(t, c, 4, reply(m, 1))

	if s.getOrCreateBrokerState(c.info.Upstream).supportsRecordLimit.Load() {
		t.Error("the broker is taken to have the mode record_limit, want it to lack ShareFetch")
	}
	if c.broker.txnAckEnabled.Load() {
		t.Error("TxnShareAcknowledge is armed, want its key to count as missing")
	}
}
