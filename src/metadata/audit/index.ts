/** The records of the audit log that all members share. */
export type { AuditRecord } from '../../wire/state/types.js'
export {
  AUDIT_RECORDS,
  listAuditRecords,
  recordDeed,
} from './journal.js'
