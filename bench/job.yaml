# Three load generators that run one workload together. The manual has the commands, in
# docs/how-to/benchmark-from-several-machines.md. They replace START_AT and BROKERS, and make the
# ConfigMap from a workload file. The workload needs at least one producer for each shard.
apiVersion: batch/v1
kind: Job
metadata:
  name: millrace-bench
spec:
  completionMode: Indexed
  completions: 3 # the same number as in parallelism and in --shard
  parallelism: 3
  backoffLimitPerIndex: 0 # a second attempt would be too late, and the other shards continue
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints: # generators on one node would disturb each other
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {job-name: millrace-bench}
      containers:
        - name: bench
          image: millrace
          imagePullPolicy: IfNotPresent
          args:
            - bench
            - run
            - --brokers=BROKERS
            - --workload=/workload/workload.yaml
            - --shard=$(SHARD)/3
            - --start-at=START_AT
            - --output=json
            - --live=off
          env:
            - name: SHARD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['batch.kubernetes.io/job-completion-index']
          resources: # no limit of the CPU, because throttling would make the generator late
            requests: {cpu: "2", memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: workload, mountPath: /workload, readOnly: true}
      volumes:
        - name: workload
          configMap: {name: millrace-bench}
