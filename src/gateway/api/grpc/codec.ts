/**
 * Definitions of the standard gRPC services (health and reflection), which only the server needs.
 */
export * from '../../../wire/api/grpc/health/v1/health_pb.js'
export * from '../../../wire/api/grpc/reflection/v1/reflection_pb.js'
