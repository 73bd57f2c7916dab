/** Users, tokens, S3 keys and the certificate authority, as the gateway uses them. */
export { AuthorityStore } from './certificate-store.js'
export { AccessDirectory } from './directory.js'
export { S3Keys, type S3KeyWithSecret } from './s3-keys.js'
export { SyncQuestions } from './sync-questions.js'
