package auditline

// AcksOnly ends the id of a stream whose writer is told neither of deliveries nor of the ends of locks. It is in the id,
// and not in the start line, because rotation and retention remove that line.
const AcksOnly = "-acks-only"
