/** Decides which calls the audit log contains. */
import type { DpsError, ErrorCode } from '../../base/index.js'
import { EVERYTHING, isAnonymous, type Verb } from '../access/principal.js'
import type { AuditedCall, AuditLog } from '../audit/audit-log.js'
import type { ApiCall } from './api-call.js'

/** The verbs of calls that can change something. */
const CHANGING: ReadonlySet<Verb> = new Set<Verb>([
  'write',
  'self',
  'local',
  'manage',
  'owner',
  'login',
  'drop',
])

const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'UNAUTHENTICATED',
  'PERMISSION_DENIED',
])

/** Refusals that are part of ordinary work, such as a full quota or a conflict. After other errors, the change may have happened. */
const ORDINARY: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'RESOURCE_EXHAUSTED',
  'ALREADY_EXISTS',
  'ABORTED',
  'NOT_FOUND',
  'FAILED_PRECONDITION',
  'INVALID_ARGUMENT',
])

const LOGINS = ['Http/login', 'Http/openIdLogin']

/** Adds a call that has ended to the log, if it belongs there. */
export function audit(
  log: Pick<AuditLog, 'change' | 'changeAnonymously' | 'refuse'>,
  call: ApiCall,
  error?: DpsError,
): void {
  const isLogin = LOGINS.includes(call.name)
  if (error !== undefined && !isLogin && isOrdinary(call, error)) return
  // Anybody can cause these failures, so they must not displace the changes.
  const isOfAnybody = isLogin || (isAnonymous(call.principal) && isChange(call))
  const isRefused = error !== undefined && (isOfAnybody || REFUSALS.has(error.code))
  if (isRefused) log.refuse(audited(call, error.code))
  else if (isOfAnybody && !isLogin) log.changeAnonymously(audited(call, 'OK'))
  else if (isLogin || isChange(call)) log.change(audited(call, error?.code ?? 'OK'))
}

function isOrdinary({ audit }: ApiCall, { code, reason }: DpsError): boolean {
  // `put` asks the node to read a file, and sends the bytes itself if the node can't.
  if (reason === 'NEEDS_UPLOAD' && audit === 'stepwise') return true
  return ORDINARY.has(code) && audit !== 'stepwise'
}

function isChange({ verb, isSafe, audit }: ApiCall): boolean {
  return CHANGING.has(verb) && !isSafe && audit !== 'continued' && audit !== 'private'
}

function audited(call: ApiCall, code: AuditedCall['code']): AuditedCall {
  const { principal, from, name: method, options } = call
  // People paste a secret in place of its id. A name that names nothing is not worth that risk.
  const subject = code === 'NOT_FOUND' || code === 'INVALID_ARGUMENT' ? '' : call.subject
  const paths = call.paths === EVERYTHING ? [] : call.paths
  // Before a login, the sender is nobody. The subject is the user who logs in.
  const who = LOGINS.includes(method)
    ? { who: call.subject, subject: '' }
    : { who: principal.name, subject }
  const isShared = call.auditId !== undefined && code === 'OK' && !changesMore(method)
  const entry = { ...who, from, method, paths, code, requestId: options.requestId }
  return isShared ? { ...entry, callId: call.auditId } : entry
}

/** An S3 request with a public ACL also creates a bucket or changes an object. The cluster's log has only the ACL. */
function changesMore(method: string): boolean {
  return method.startsWith('S3/') && !/Bucket(Policy|Acl)$/.test(method)
}
