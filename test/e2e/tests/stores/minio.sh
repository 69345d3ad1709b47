# Starts MinIO with the bucket `data`, and defines the tests that use it.
export AWS_ACCESS_KEY_ID=test-user AWS_SECRET_ACCESS_KEY=test-password AWS_DEFAULT_REGION=us-east-1
export AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_EC2_METADATA_DISABLED=true
MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY \
    MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CALLHOME_ENABLE=off \
    /opt/prism-test/servers/bin/minio server --address=127.0.0.1:9000 ~/minio &> ~/minio.log &

# Runs Python statements with boto3's view of the bucket.
boto() {
    /opt/prism-test/moto/bin/python -c "import boto3
bucket = boto3.resource('s3', endpoint_url='$AWS_ENDPOINT_URL').Bucket('data')
$1"
}
soon grep API: ~/minio.log
boto 'bucket.create()'

a_prefix_names_the_same_objects_as_in_boto() {
    boto 'for key in "a", "set/b +é": bucket.put_object(Key=f"mon café/inputs/default/{key}", Body="in\n")'
    server --bucket='s3://data/mon café'
    same "$(job 'inputs: [a, set/]' 'outputs: [out]' 'command: cat a set/* | tee out' | xargs)" 'in in'
    same "$(boto 'print(*{o.key.split("/")[0] for o in bucket.objects.all() if "/inputs/" not in o.key})')" 'mon café'
}

objects_under_the_encoded_prefix_stay_readable() {
    boto 'for key in "a", "set/b": bucket.put_object(Key=f"my%20team/inputs/default/{key}", Body="old\n")'
    server --bucket='s3://data/my team'
    same "$(job 'inputs: [a, set/]' 'command: cat a set/*' | xargs)" 'old old'
    boto 'for key in "a", "set/c": bucket.put_object(Key=f"my team/inputs/default/{key}", Body="new\n")'
    same "$(job 'inputs: [a, set/]' 'command: cat a set/*' | xargs)" 'new new'
}

minio_verifies_single_and_multipart_uploads() {
    server --bucket=s3://data/team
    job 'outputs: [small]' 'command: echo 1 > small'
    job 'outputs: [large]' 'command: head -c 65M /dev/urandom > large'
    boto 'heads = [o.meta.client.head_object(Bucket="data", Key=o.key, ChecksumMode="ENABLED") for o in bucket.objects.all()]
is_multipart = {"-" in head["ETag"] for head in heads}
assert is_multipart == {False, True}, heads
assert all("ChecksumCRC32" in head for head in heads), heads'
}
