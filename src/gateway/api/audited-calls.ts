/** Decides which calls are recorded in the audit log. */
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

/**
 * Routine errors, such as an exceeded quota or a conflict, which are not audited. After any other
 * error, the change may have been applied.
 */
const ORDINARY: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'RESOURCE_EXHAUSTED',
  'ALREADY_EXISTS',
  'ABORTED',
  'NOT_FOUND',
  'FAILED_PRECONDITION',
  'INVALID_ARGUMENT',
])

const LOGINS = ['Http/login', 'Http/openIdLogin']

/** Records a finished call in the audit log, if it is a change, a login or a denied request. */
export function audit(
  log: Pick<AuditLog, 'change' | 'changeAnonymously' | 'refuse'>,
  call: ApiCall,
  error?: DpsError,
): void {
  const isLogin = LOGINS.includes(call.name)
  if (error !== undefined && !isLogin && isOrdinary(call, error)) return
  // Anyone can cause these failures, so they must not push real changes out of the log.
  const isOfAnybody = isLogin || (isAnonymous(call.principal) && isChange(call))
  const isRefused = error !== undefined && (isOfAnybody || REFUSALS.has(error.code))
  if (isRefused) log.refuse(audited(call, error.code))
  else if (isOfAnybody && !isLogin) log.changeAnonymously(audited(call, 'OK'))
  else if (isLogin || isChange(call)) log.change(audited(call, error?.code ?? 'OK'))
}

function isOrdinary({ audit }: ApiCall, { code, reason }: DpsError): boolean {
  // `put` first asks the node to read a local file, and falls back to uploading it if the node
  // can't.
  if (reason === 'NEEDS_UPLOAD' && audit === 'stepwise') return true
  return ORDINARY.has(code) && audit !== 'stepwise'
}

function isChange({ verb, isSafe, audit }: ApiCall): boolean {
  return CHANGING.has(verb) && !isSafe && audit !== 'continued' && audit !== 'private'
}

function audited(call: ApiCall, code: AuditedCall['code']): AuditedCall {
  const { principal, from, name: method, options } = call
  // Users sometimes paste a secret in place of its id, so don't log a subject that matched nothing.
  const subject = code === 'NOT_FOUND' || code === 'INVALID_ARGUMENT' ? '' : call.subject
  const paths = call.paths === EVERYTHING ? [] : call.paths
  // A login request is unauthenticated, so attribute it to its subject, the user who is logging in.
  const who = LOGINS.includes(method)
    ? { who: call.subject, subject: '' }
    : { who: principal.name, subject }
  const isShared = call.auditId !== undefined && code === 'OK' && !changesMore(method)
  const entry = { ...who, from, method, paths, code, requestId: options.requestId }
  return isShared ? { ...entry, callId: call.auditId } : entry
}

/**
 * Returns whether a method changes more than the cluster's audit log records. An S3 request with a
 * public ACL also creates a bucket or changes an object, but the cluster's log has only the ACL.
 */
function changesMore(method: string): boolean {
  return method.startsWith('S3/') && !/Bucket(Policy|Acl)$/.test(method)
}
