# What the next release of Kubernetes has and Balsa's own has not, as `make kubernetes-api` names it.
#
#   built      Balsa behaves as that release does
#   missing    it is on by default there, and docs/compatibility.md lists it
#   off        it is alpha, or behind a gate that is off by default
#   no_effect  it changes how Kubernetes works inside, and nothing that a client sees

kind:
  missing:
    - certificates.v1.ClusterTrustBundle
    - certificates.v1.PodCertificateRequest
    - resource.v1.DeviceTaintRule
    - storagemigration.v1.StorageVersionMigration
    - metrics.v1.NodeMetrics
    - metrics.v1.PodMetrics
  "off":
    - lifecycle.v1alpha1.Eviction
    - lifecycle.v1alpha1.EvictionRequest
    - scheduling.v1alpha3.CompositePodGroup
    - scheduling.v1alpha3.PodGroup
    - scheduling.v1alpha3.Workload
    - scheduling.v1alpha2

field:
  missing:
    - autoscaling.v1.HorizontalPodAutoscalerCondition.observedGeneration
    - autoscaling.v2.HorizontalPodAutoscalerCondition.observedGeneration
    - core.v1.NodeSystemInfo.runningInUserNamespace
  "off":
    - authentication.v1.TokenRequestSpec.attestations
    - batch.v1.JobSpec.scheduling
    - core.v1.ClusterTrustBundleProjection.user
    - core.v1.ConfigMapVolumeSource.defaultUser
    - core.v1.DownwardAPIVolumeFile.user
    - core.v1.DownwardAPIVolumeSource.defaultUser
    - core.v1.EmptyDirVolumeSource.mode
    - core.v1.GRPCAction.mode
    - core.v1.HTTPGetAction.protocol
    - core.v1.KeyToPath.user
    - core.v1.NodeAllocatableResourceClaimStatus.resources
    - core.v1.NodeAllocatableResourceClaimStatus.mapping
    - core.v1.NodeAllocatableResourceClaimStatus.overhead
    - core.v1.NodeSpec.podPreemptionPolicy
    - core.v1.PersistentVolumeClaimStatus.healthStatus
    - core.v1.PodCertificateProjection.user
    - core.v1.PodSpec.evictionResponders
    - core.v1.PodStatus.volumeHealth
    - core.v1.ProjectedVolumeSource.defaultUser
    - core.v1.SecretVolumeSource.defaultUser
    - core.v1.ServiceAccountTokenProjection.user
    - core.v1.VolumeMount.bindMountOptions
    - resource.v1.Device.nodeAllocatableResourceMappings
    - resource.v1.Device.nodeAllocatableResources
    - resource.v1.DeviceCounterConsumption.compatibilityGroups
    - resource.v1.DeviceRequestAllocationResult.skipNodeOperations
    - resource.v1.DeviceSubRequest.derivedAttributes
    - resource.v1.ExactDeviceRequest.derivedAttributes
    - resource.v1.ResourceSliceSpec.partitionTypeAttribute
    - resource.v1.ResourceSliceSpec.skipNodeOperations
    - resource.v1alpha3.PoolStatus.partitionSummary
    - resource.v1alpha3.PoolStatus.shareableSummary
    - resource.v1alpha3.ResourcePoolStatusRequestSpec.defaultPartitionTypeAttribute
    - resource.v1beta1.BasicDevice.nodeAllocatableResourceMappings
    - resource.v1beta1.BasicDevice.nodeAllocatableResources
    - resource.v1beta1.DeviceCounterConsumption.compatibilityGroups
    - resource.v1beta1.DeviceRequest.derivedAttributes
    - resource.v1beta1.DeviceRequestAllocationResult.skipNodeOperations
    - resource.v1beta1.DeviceSubRequest.derivedAttributes
    - resource.v1beta1.ResourceSliceSpec.partitionTypeAttribute
    - resource.v1beta1.ResourceSliceSpec.skipNodeOperations
    - resource.v1beta2.Device.nodeAllocatableResourceMappings
    - resource.v1beta2.Device.nodeAllocatableResources
    - resource.v1beta2.DeviceCounterConsumption.compatibilityGroups
    - resource.v1beta2.DeviceRequestAllocationResult.skipNodeOperations
    - resource.v1beta2.DeviceSubRequest.derivedAttributes
    - resource.v1beta2.ExactDeviceRequest.derivedAttributes
    - resource.v1beta2.ResourceSliceSpec.partitionTypeAttribute
    - resource.v1beta2.ResourceSliceSpec.skipNodeOperations
    - storage.v1.CSINode.status
  no_effect:
    - apps.v1.ControllerRevision.data

gate:
  built:
    - MaxUnavailableStatefulSet
    - NodeControllerLeaseCircuitBreaker
  missing:
    - AllowUnsafeMalformedObjectDeletion
    - ClusterTrustBundle
    - ClusterTrustBundleProjection
    - DRADeviceTaintRules
    - DRAFractionalCapacityRange
    - ExcludeAdmissionWebhookVirtualResources
    - HPAGeneration
    - HPAScaleToZero
    - HugepageAwareEviction
    - KubeletInUserNamespace
    - ManifestBasedAdmissionControlConfig
    - MemoryQoS
    - NativeHistograms
    - PersistentVolumeClaimUnusedSinceTime
    - PodCertificateRequest
    - PodLevelResourcesFixDefaulting
    - PodLevelResourcesFixKubeletQOSClass
    - PodsAPI
    - SELinuxMount
    - StorageCapacityScoring
    - StorageVersionMigrator
    - VolumeLimitScaling
    - WatchListCompression
    - WebhookRoundTripLoadBalancing
  "off":
    - APIServerWebhookAuthenticationToken
    - AtomicWriteVolumeUserFields
    - CompositePodGroup
    - ConsistentListFromCacheSkipTimeoutFallback
    - DefaultPodSysctls
    - DRADerivedAttributes
    - DRADeviceCompatibilityGroups
    - DRAOptionalNodeOperations
    - DRAPartitionableDevicesType
    - EmptyDirVolumeMode
    - EvictionRequestAPI
    - GRPCContainerProbeTLS
    - H2CContainerProbe
    - InPlacePodVerticalScalingMemoryBackedVolumes
    - InPlacePodVerticalScalingSchedulerPreemption
    - InterPodAffinityHostnameFastPath
    - KubeletAllocatedPodsEndpoint
    - KubeProxyNFTablesLocalhostNodePorts
    - NodeLifecycleConditions
    - PodGroupPreemptionPolicy
    - SchedulerPreQueueingHints
    - StatefulSetRecreateStrategy
    - VolumeBindMountOptions
  no_effect:
    - ConcurrentWatchObjectDecode
    - EtcdRangeStream
    - HPAOptimizedSelectorStore
    - NFTablesNetlink
    - StaleControllerConsistencyHPA
