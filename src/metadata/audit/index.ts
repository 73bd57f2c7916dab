/** The cluster-wide audit log, which is replicated to all members. */
export type { AuditRecord } from '../../wire/state/types.js'
export {
  AUDIT_RECORDS,
  listAuditRecords,
  recordAuditEvent,
} from './journal.js'
