package codec

// The API keys that Kafka has assigned, 0 to 94 (Kafka 4.4). TxnShareAcknowledge (KIP-1289) has no assigned key yet.
// Its key is configured, and passed to the functions that need it.
const (
	KeyProduce int16 = iota
	KeyFetch
	KeyListOffsets
	KeyMetadata
	KeyLeaderAndISR
	KeyStopReplica
	KeyUpdateMetadata
	KeyControlledShutdown
	KeyOffsetCommit
	KeyOffsetFetch
	KeyFindCoordinator
	KeyJoinGroup
	KeyHeartbeat
	KeyLeaveGroup
	KeySyncGroup
	KeyDescribeGroups
	KeyListGroups
	KeySASLHandshake
	KeyApiVersions
	KeyCreateTopics
	KeyDeleteTopics
	KeyDeleteRecords
	KeyInitProducerID
	KeyOffsetForLeaderEpoch
	KeyAddPartitionsToTxn
	KeyAddOffsetsToTxn
	KeyEndTxn
	KeyWriteTxnMarkers
	KeyTxnOffsetCommit
	KeyDescribeACLs
	KeyCreateACLs
	KeyDeleteACLs
	KeyDescribeConfigs
	KeyAlterConfigs
	KeyAlterReplicaLogDirs
	KeyDescribeLogDirs
	KeySASLAuthenticate
	KeyCreatePartitions
	KeyCreateDelegationToken
	KeyRenewDelegationToken
	KeyExpireDelegationToken
	KeyDescribeDelegationToken
	KeyDeleteGroups
	KeyElectLeaders
	KeyIncrementalAlterConfigs
	KeyAlterPartitionReassignments
	KeyListPartitionReassignments
	KeyOffsetDelete
	KeyDescribeClientQuotas
	KeyAlterClientQuotas
	KeyDescribeUserSCRAMCredentials
	KeyAlterUserSCRAMCredentials
	KeyVote
	KeyBeginQuorumEpoch
	KeyEndQuorumEpoch
	KeyDescribeQuorum
	KeyAlterPartition
	KeyUpdateFeatures
	KeyEnvelope
	KeyFetchSnapshot
	KeyDescribeCluster
	KeyDescribeProducers
	KeyBrokerRegistration
	KeyBrokerHeartbeat
	KeyUnregisterBroker
	KeyDescribeTransactions
	KeyListTransactions
	KeyAllocateProducerIDs
	KeyConsumerGroupHeartbeat
	KeyConsumerGroupDescribe
	KeyControllerRegistration
	KeyGetTelemetrySubscriptions
	KeyPushTelemetry
	KeyAssignReplicasToDirs
	KeyListConfigResources
	KeyDescribeTopicPartitions
	KeyShareGroupHeartbeat
	KeyShareGroupDescribe
	KeyShareFetch
	KeyShareAcknowledge
	KeyAddRaftVoter
	KeyRemoveRaftVoter
	KeyUpdateRaftVoter
	KeyInitializeShareGroupState
	KeyReadShareGroupState
	KeyWriteShareGroupState
	KeyDeleteShareGroupState
	KeyReadShareGroupStateSummary
	KeyStreamsGroupHeartbeat
	KeyStreamsGroupDescribe
	KeyDescribeShareGroupOffsets
	KeyAlterShareGroupOffsets
	KeyDeleteShareGroupOffsets
	KeyStreamsGroupTopologyDescriptionUpdate
	KeyUnregisterController
)

// nameTxnShareAcknowledge is the name of the API whose key is configured.
const nameTxnShareAcknowledge = "TxnShareAcknowledge"

// neverFlexible marks an API without flexible versions.
const neverFlexible = -1

// apiInfo is one row in the table of keys.
type apiInfo struct {
	name     string
	max      int16 // highest known version
	flexible int16 // first version with compact types and tagged fields, or neverFlexible
}

// apis is indexed by key.
var apis = [...]apiInfo{
	KeyProduce:                               {"Produce", 13, 9},
	KeyFetch:                                 {"Fetch", 18, 12},
	KeyListOffsets:                           {"ListOffsets", 11, 6},
	KeyMetadata:                              {"Metadata", 13, 9},
	KeyLeaderAndISR:                          {"LeaderAndIsr", 7, 4},
	KeyStopReplica:                           {"StopReplica", 4, 2},
	KeyUpdateMetadata:                        {"UpdateMetadata", 8, 6},
	KeyControlledShutdown:                    {"ControlledShutdown", 3, 3},
	KeyOffsetCommit:                          {"OffsetCommit", 10, 8},
	KeyOffsetFetch:                           {"OffsetFetch", 10, 6},
	KeyFindCoordinator:                       {"FindCoordinator", 6, 3},
	KeyJoinGroup:                             {"JoinGroup", 9, 6},
	KeyHeartbeat:                             {"Heartbeat", 4, 4},
	KeyLeaveGroup:                            {"LeaveGroup", 5, 4},
	KeySyncGroup:                             {"SyncGroup", 5, 4},
	KeyDescribeGroups:                        {"DescribeGroups", 6, 5},
	KeyListGroups:                            {"ListGroups", 5, 3},
	KeySASLHandshake:                         {"SaslHandshake", 1, neverFlexible},
	KeyApiVersions:                           {"ApiVersions", 5, 3},
	KeyCreateTopics:                          {"CreateTopics", 7, 5},
	KeyDeleteTopics:                          {"DeleteTopics", 6, 4},
	KeyDeleteRecords:                         {"DeleteRecords", 2, 2},
	KeyInitProducerID:                        {"InitProducerId", 5, 2},
	KeyOffsetForLeaderEpoch:                  {"OffsetForLeaderEpoch", 4, 4},
	KeyAddPartitionsToTxn:                    {"AddPartitionsToTxn", 5, 3},
	KeyAddOffsetsToTxn:                       {"AddOffsetsToTxn", 4, 3},
	KeyEndTxn:                                {"EndTxn", 5, 3},
	KeyWriteTxnMarkers:                       {"WriteTxnMarkers", 2, 1},
	KeyTxnOffsetCommit:                       {"TxnOffsetCommit", 6, 3},
	KeyDescribeACLs:                          {"DescribeAcls", 3, 2},
	KeyCreateACLs:                            {"CreateAcls", 3, 2},
	KeyDeleteACLs:                            {"DeleteAcls", 3, 2},
	KeyDescribeConfigs:                       {"DescribeConfigs", 4, 4},
	KeyAlterConfigs:                          {"AlterConfigs", 2, 2},
	KeyAlterReplicaLogDirs:                   {"AlterReplicaLogDirs", 2, 2},
	KeyDescribeLogDirs:                       {"DescribeLogDirs", 5, 2},
	KeySASLAuthenticate:                      {"SaslAuthenticate", 2, 2},
	KeyCreatePartitions:                      {"CreatePartitions", 3, 2},
	KeyCreateDelegationToken:                 {"CreateDelegationToken", 3, 2},
	KeyRenewDelegationToken:                  {"RenewDelegationToken", 2, 2},
	KeyExpireDelegationToken:                 {"ExpireDelegationToken", 2, 2},
	KeyDescribeDelegationToken:               {"DescribeDelegationToken", 3, 2},
	KeyDeleteGroups:                          {"DeleteGroups", 3, 2},
	KeyElectLeaders:                          {"ElectLeaders", 2, 2},
	KeyIncrementalAlterConfigs:               {"IncrementalAlterConfigs", 1, 1},
	KeyAlterPartitionReassignments:           {"AlterPartitionReassignments", 1, 0},
	KeyListPartitionReassignments:            {"ListPartitionReassignments", 0, 0},
	KeyOffsetDelete:                          {"OffsetDelete", 0, neverFlexible},
	KeyDescribeClientQuotas:                  {"DescribeClientQuotas", 1, 1},
	KeyAlterClientQuotas:                     {"AlterClientQuotas", 1, 1},
	KeyDescribeUserSCRAMCredentials:          {"DescribeUserScramCredentials", 0, 0},
	KeyAlterUserSCRAMCredentials:             {"AlterUserScramCredentials", 0, 0},
	KeyVote:                                  {"Vote", 2, 0},
	KeyBeginQuorumEpoch:                      {"BeginQuorumEpoch", 1, 1},
	KeyEndQuorumEpoch:                        {"EndQuorumEpoch", 1, 1},
	KeyDescribeQuorum:                        {"DescribeQuorum", 2, 0},
	KeyAlterPartition:                        {"AlterPartition", 3, 0},
	KeyUpdateFeatures:                        {"UpdateFeatures", 2, 0},
	KeyEnvelope:                              {"Envelope", 0, 0},
	KeyFetchSnapshot:                         {"FetchSnapshot", 1, 0},
	KeyDescribeCluster:                       {"DescribeCluster", 2, 0},
	KeyDescribeProducers:                     {"DescribeProducers", 0, 0},
	KeyBrokerRegistration:                    {"BrokerRegistration", 4, 0},
	KeyBrokerHeartbeat:                       {"BrokerHeartbeat", 2, 0},
	KeyUnregisterBroker:                      {"UnregisterBroker", 0, 0},
	KeyDescribeTransactions:                  {"DescribeTransactions", 0, 0},
	KeyListTransactions:                      {"ListTransactions", 2, 0},
	KeyAllocateProducerIDs:                   {"AllocateProducerIds", 0, 0},
	KeyConsumerGroupHeartbeat:                {"ConsumerGroupHeartbeat", 1, 0},
	KeyConsumerGroupDescribe:                 {"ConsumerGroupDescribe", 1, 0},
	KeyControllerRegistration:                {"ControllerRegistration", 0, 0},
	KeyGetTelemetrySubscriptions:             {"GetTelemetrySubscriptions", 0, 0},
	KeyPushTelemetry:                         {"PushTelemetry", 0, 0},
	KeyAssignReplicasToDirs:                  {"AssignReplicasToDirs", 0, 0},
	KeyListConfigResources:                   {"ListConfigResources", 1, 0},
	KeyDescribeTopicPartitions:               {"DescribeTopicPartitions", 0, 0},
	KeyShareGroupHeartbeat:                   {"ShareGroupHeartbeat", 1, 0},
	KeyShareGroupDescribe:                    {"ShareGroupDescribe", 1, 0},
	KeyShareFetch:                            {"ShareFetch", 2, 0},
	KeyShareAcknowledge:                      {"ShareAcknowledge", 2, 0},
	KeyAddRaftVoter:                          {"AddRaftVoter", 1, 0},
	KeyRemoveRaftVoter:                       {"RemoveRaftVoter", 0, 0},
	KeyUpdateRaftVoter:                       {"UpdateRaftVoter", 0, 0},
	KeyInitializeShareGroupState:             {"InitializeShareGroupState", 0, 0},
	KeyReadShareGroupState:                   {"ReadShareGroupState", 0, 0},
	KeyWriteShareGroupState:                  {"WriteShareGroupState", 1, 0},
	KeyDeleteShareGroupState:                 {"DeleteShareGroupState", 0, 0},
	KeyReadShareGroupStateSummary:            {"ReadShareGroupStateSummary", 1, 0},
	KeyStreamsGroupHeartbeat:                 {"StreamsGroupHeartbeat", 1, 0},
	KeyStreamsGroupDescribe:                  {"StreamsGroupDescribe", 1, 0},
	KeyDescribeShareGroupOffsets:             {"DescribeShareGroupOffsets", 1, 0},
	KeyAlterShareGroupOffsets:                {"AlterShareGroupOffsets", 0, 0},
	KeyDeleteShareGroupOffsets:               {"DeleteShareGroupOffsets", 0, 0},
	KeyStreamsGroupTopologyDescriptionUpdate: {"StreamsGroupTopologyDescriptionUpdate", 0, 0},
	KeyUnregisterController:                  {"UnregisterController", 0, 0},
}

// Known reports whether Kafka has assigned this key. The format of its headers is then known.
func Known(key int16) bool { return key >= 0 && int(key) < len(apis) }

// Name returns Kafka's name for an API key, such as "ShareAcknowledge". It returns "" if the key is not Known.
func Name(key int16) string {
	if !Known(key) {
		return ""
	}
	return apis[key].name
}

// MaxVersion returns the highest known version of a key, or -1 if the key is not Known.
func MaxVersion(key int16) int16 {
	if !Known(key) {
		return -1
	}
	return apis[key].max
}

// isFlexibleVersion reports whether the headers of these requests have tagged fields.
func isFlexibleVersion(key, version int16) bool {
	first := apis[key].flexible
	return first != neverFlexible && version >= first
}

// RequestHeaderVersion returns the version of the header for requests with this key and version. It is 2 for flexible
// versions, otherwise 1. The exception is ControlledShutdown v0 with 0, which Kafka 4.0 has removed. It returns false
// if the key is not Known or the version is negative.
func RequestHeaderVersion(key, version int16) (int8, bool) {
	switch {
	case !Known(key) || version < 0:
		return 0, false
	case isFlexibleVersion(key, version):
		return 2, true
	case key == KeyControlledShutdown && version == 0:
		return 0, true
	}
	return 1, true
}

// ResponseHeaderVersion returns the version of the header for responses to this key and version. It is 1 for flexible
// versions, otherwise 0. ApiVersions always has 0. It returns false if the key is not Known or the version is negative.
func ResponseHeaderVersion(key, version int16) (int8, bool) {
	switch {
	case !Known(key) || version < 0:
		return 0, false
	case key != KeyApiVersions && isFlexibleVersion(key, version):
		return 1, true
	}
	return 0, true
}
