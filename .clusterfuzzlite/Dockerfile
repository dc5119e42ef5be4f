FROM gcr.io/oss-fuzz-base/base-builder-go
COPY . $SRC/millrace
WORKDIR $SRC/millrace
COPY .clusterfuzzlite/build.sh $SRC/
