/** The records of the audit log that all members share. */
export {
  AUDIT_RECORDS,
  type AuditRecord,
  type Deed,
  listAuditRecords,
  recordDeed,
} from './journal.js'
